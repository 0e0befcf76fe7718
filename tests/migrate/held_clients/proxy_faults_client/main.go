// Runs watches, locks and writes for test_proxy_faults.py. The arguments are the endpoints and a key prefix.
//
// The program prints "ready", and writes until it receives SIGUSR1. It then verifies every client, and exits.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const clients = 12 // With this many, each member almost always has some streams.

// Without WithRequireLeader, a direct watch stays on a partitioned member.
var withLeader = clientv3.WithRequireLeader(context.Background())
var failedCalls atomic.Int64

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func retry[T any](call func(context.Context) (T, error)) T {
	for timeout := 2 * time.Second; ; timeout += 200 * time.Millisecond {
		ctx, cancel := context.WithTimeout(withLeader, timeout)
		value, err := call(ctx)
		cancel()
		if err == nil {
			return value
		}
		failedCalls.Add(1)
		time.Sleep(200 * time.Millisecond)
	}
}

// watch returns at the value "last", and fails unless it receives every version of the key exactly once.
func watch(client *clientv3.Client, key string) {
	var revision, version int64
	for {
		var err error
		for response := range client.Watch(withLeader, key, clientv3.WithRev(revision+1)) {
			err = response.Err()
			for _, event := range response.Events {
				revision = event.Kv.ModRevision
				if version++; event.Kv.Version != version {
					log.Fatalf("%s has version %d instead of %d", key, event.Kv.Version, version)
				}
				if string(event.Kv.Value) == "last" {
					return
				}
			}
		}
		if !errors.Is(err, rpctypes.ErrNoLeader) {
			log.Fatalf("the watch of %s ended: %v", key, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func lock(client *clientv3.Client, name string) *concurrency.Mutex {
	mutex := concurrency.NewMutex(must(concurrency.NewSession(client)), name)
	for {
		if err := mutex.Lock(withLeader); !errors.Is(err, rpctypes.ErrNoLeader) {
			return must(mutex, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func run(writing context.Context, key string, ready func()) {
	client := must(clientv3.New(clientv3.Config{
		Endpoints: strings.Split(os.Args[1], ","), Logger: zap.NewNop(), DialTimeout: 2 * time.Minute,
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second,
	}))
	put := func(value string) {
		retry(func(ctx context.Context) (any, error) { return client.Put(ctx, key, value) })
	}
	var streams sync.WaitGroup
	var isReleased atomic.Bool
	holder := lock(client, key)
	streams.Go(func() { watch(client, key) })
	streams.Go(func() {
		if lock(client, key); !isReleased.Load() {
			log.Fatalf("the lock %s has two holders", key)
		}
	})
	for must(client.Get(withLeader, key+"/", clientv3.WithPrefix())).Count < 2 {
		time.Sleep(50 * time.Millisecond)
	}
	put("first")
	for ready(); writing.Err() == nil; time.Sleep(500 * time.Millisecond) {
		put("next")
	}
	put("last")
	// A new lease is renewed at once, on the same stream as the lock's lease.
	lease := retry(func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) { return client.Grant(ctx, 600) })
	if <-must(client.KeepAlive(context.Background(), lease.ID)) == nil {
		log.Fatalf("the client of %s no longer renews leases", key)
	}
	isReleased.Store(true)
	retry(func(ctx context.Context) (any, error) { return nil, holder.Unlock(ctx) })
	streams.Wait()
}

func main() {
	writing, stop := signal.NotifyContext(context.Background(), syscall.SIGUSR1)
	defer stop()
	var ready, finished sync.WaitGroup
	ready.Add(clients)
	for n := range clients {
		finished.Go(func() { run(writing, fmt.Sprint(os.Args[2], n), ready.Done) })
	}
	ready.Wait()
	fmt.Println("ready")
	finished.Wait()
	fmt.Println("failed calls:", failedCalls.Load())
}
