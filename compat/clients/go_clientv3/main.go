// Tests the entire API of etcd's Go client. Prints one "feature: text" line per observation.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"regexp"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/status"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const wait = 30 * time.Second

var (
	endpoint = os.Getenv("COMPAT_ENDPOINT")
	stdin    = bufio.NewReader(os.Stdin)
	lease    = regexp.MustCompile(`\b(694d[0-9a-f]{12}|75\d{17})\b`)
	feature  string
)

// say prints one observation for the current feature, with random lease IDs masked.
func say(values ...any) {
	fmt.Printf("%s: %s", feature, lease.ReplaceAllString(fmt.Sprintln(values...), "LEASE"))
}

// must aborts the current feature after an unexpected error.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func failed(what string, err error) {
	if err == nil {
		say(what, "succeeded")
		return
	}
	code := status.Code(err)
	if known, ok := err.(rpctypes.EtcdError); ok {
		code = known.Code()
	}
	say(what, "refused:", code, err)
}

func connect(user, password string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints: []string{endpoint}, DialTimeout: wait, Username: user, Password: password, Logger: zap.NewNop(),
	})
}

func restart() {
	fmt.Println("!restart")
	_, err := stdin.ReadString('\n')
	must(err)
}

type part struct {
	name string
	run  func(context.Context, *clientv3.Client)
}

func (p part) play(c *clientv3.Client) {
	feature = p.name
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	defer func() {
		if broken := recover(); broken != nil {
			say("!broken", broken)
		}
	}()
	p.run(ctx, c)
}

func main() {
	c, err := connect("", "")
	must(err)
	for _, p := range []part{
		{"kv", kv}, {"stream", stream}, {"txn", txn}, {"lease", leases}, {"watch", watch}, {"lock", lock},
		{"election", election}, {"stm", stm}, {"namespace", namespaced}, {"naming", naming}, {"leasing", leased},
		{"mirror", mirrored}, {"ordering", ordered}, {"kubernetes", kubernetesClient}, {"maintenance", maintenance},
		{"snapshot", snapshot}, {"cluster", cluster}, {"reconnect", reconnect}, {"auth", auth},
	} {
		p.play(c)
	}
}
