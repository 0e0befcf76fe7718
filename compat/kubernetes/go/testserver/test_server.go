// Package testserver replaces k8s.io/apiserver/pkg/storage/etcd3/testserver, so that the Kubernetes storage tests
// can run against a server that is not embedded. For each client that a test requests, the package starts
// $PYETCD_COMPAT_SERVER, which must be a command that accepts etcd's flags.
//
// RunEtcd has the signature that the upstream tests call. embed.Config only carries settings.
package testserver

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

const (
	commandVariable = "PYETCD_COMPAT_SERVER"
	startSeconds    = 60
)

// starting is locked from the time when free ports are chosen until the server listens on them.
var starting sync.Mutex

// T is a test, a benchmark or a test context of Kubernetes.
type T interface {
	zaptest.TestingT
	Helper()
	TempDir() string
	Cleanup(func())
	Fatal(...any)
	Fatalf(string, ...any)
}

// defaultConfig returns a configuration with a new data directory and free ports.
func defaultConfig(t T) *embed.Config {
	t.Helper()
	cfg := embed.NewConfig()
	cfg.UnsafeNoFsync = true
	cfg.Dir = t.TempDir()
	client, peer := freeAddresses(t)
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	return cfg
}

// RunEtcd starts a server and returns a client that records its requests, as the upstream client does.
// The changes can modify its configuration. It is killed when the test ends, and its log is printed if the test failed.
func RunEtcd(t T, changes ...func(*embed.Config)) *kubernetes.Client {
	t.Helper()
	starting.Lock()
	defer starting.Unlock()
	cfg := defaultConfig(t)
	for _, change := range changes {
		change(cfg)
	}
	exited := start(t, cfg)
	client := connect(t, cfg)
	awaitAnswer(t, client, exited)
	lists := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV = storagetesting.NewKVRecorder(client.KV, lists)
	client.Kubernetes = lists
	return client
}

func freeAddresses(t T) (client, peer url.URL) {
	t.Helper()
	var hosts [2]string
	for i := range hosts {
		listener, err := net.Listen("tcp", "localhost:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close() // stays open until both ports are chosen, so that they differ
		_, port, _ := net.SplitHostPort(listener.Addr().String())
		hosts[i] = net.JoinHostPort("localhost", port)
	}
	return url.URL{Scheme: "http", Host: hosts[0]}, url.URL{Scheme: "http", Host: hosts[1]}
}

// flags converts the settings that the tests use to etcd's command-line flags.
func flags(cfg *embed.Config) []string {
	found := []string{
		"--name=" + cfg.Name,
		"--data-dir=" + filepath.Join(cfg.Dir, "data"),
		"--listen-client-urls=" + cfg.ListenClientUrls[0].String(),
		"--advertise-client-urls=" + cfg.AdvertiseClientUrls[0].String(),
		"--listen-peer-urls=" + cfg.ListenPeerUrls[0].String(),
		"--initial-advertise-peer-urls=" + cfg.AdvertisePeerUrls[0].String(),
		"--initial-cluster=" + cfg.InitialCluster,
		fmt.Sprintf("--max-request-bytes=%d", cfg.MaxRequestBytes),
		fmt.Sprintf("--quota-backend-bytes=%d", cfg.QuotaBackendBytes),
		"--unsafe-no-fsync",
		"--log-level=error",
	}
	if cfg.WatchProgressNotifyInterval > 0 {
		found = append(found, "--watch-progress-notify-interval="+cfg.WatchProgressNotifyInterval.String())
	}
	if tls := cfg.ClientTLSInfo; tls.CertFile != "" {
		found = append(found, "--cert-file="+tls.CertFile, "--key-file="+tls.KeyFile, "--trusted-ca-file="+tls.TrustedCAFile)
	}
	return found
}

// start starts the server, and returns a channel that is closed when the process exits.
func start(t T, cfg *embed.Config) <-chan struct{} {
	t.Helper()
	words := strings.Fields(os.Getenv(commandVariable))
	if len(words) == 0 {
		t.Fatalf("%s must be set to a server command that accepts etcd's flags", commandVariable)
	}
	log, err := os.Create(filepath.Join(cfg.Dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	command := exec.Command(words[0], append(words[1:], flags(cfg)...)...)
	command.Stdout, command.Stderr = log, log
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() { _ = command.Wait(); close(exited) }()
	t.Cleanup(func() {
		_ = command.Process.Kill()
		<-exited
		if text, _ := os.ReadFile(log.Name()); t.Failed() && len(text) > 0 {
			t.Logf("server log:\n%s", text)
		}
		_ = log.Close()
	})
	return exited
}

func connect(t T, cfg *embed.Config) *kubernetes.Client {
	t.Helper()
	tls, err := cfg.ClientTLSInfo.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	client, err := kubernetes.New(clientv3.Config{
		TLS:         tls,
		Endpoints:   []string{cfg.AdvertiseClientUrls[0].String()},
		DialTimeout: 10 * time.Second,
		Logger:      zaptest.NewLogger(t, zaptest.Level(zapcore.ErrorLevel)).Named("etcd-client"),
	})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// awaitAnswer waits until a linearizable read succeeds. This replaces ReadyNotify of an embedded server.
func awaitAnswer(t T, client *kubernetes.Client, exited <-chan struct{}) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startSeconds*time.Second)
	defer cancel()
	for {
		attempt, done := context.WithTimeout(ctx, 2*time.Second)
		_, err := client.KV.Get(attempt, "ready?", clientv3.WithCountOnly())
		done()
		if err == nil {
			return
		}
		select {
		case <-exited:
			t.Fatal("the server exited before it was ready")
		case <-ctx.Done():
			t.Fatalf("the server was not ready within %d s: %v", startSeconds, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
