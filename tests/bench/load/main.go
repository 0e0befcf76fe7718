// A load generator for workloads that etcd's benchmark tool does not offer. It uses etcd's Go client.
//
//	load fill   Write many keys quickly, with 100 keys per transaction.
//	load get    Read random keys that fill has written.
//	load txn    Send the transactions of Kubernetes, which compare the mod revision and then put or get.
//	load pace   Send small requests at a fixed rate. Their latency shows the stalls that other work causes.
//	load gap    Send puts at a fixed rate, and measure the longest time between two acknowledged puts.
//	load aging  Send the writes of the aging test, in the steps that tests/bench/aging.py requests.
//
// Each workload ends with one line of JSON with the operation count, the seconds and the latencies in milliseconds.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"sort"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// options has the flags of all workloads. Each workload reads only the flags that it needs.
type options struct {
	endpoint         string
	clients, conns   int
	total, keySpace  int
	valueSize, stale int
	prefix           string
	rate             int
	reads            bool
	seconds          float64
}

// report is the JSON output of a workload.
type report struct {
	Operations int     `json:"ops"`
	Seconds    float64 `json:"seconds"`
	P50        float64 `json:"p50_ms"`
	P99        float64 `json:"p99_ms"`
	Max        float64 `json:"max_ms"`
	Gap        float64 `json:"gap_ms"`
}

var loads = map[string]func(options) (report, error){
	"fill": fill, "get": get, "txn": kubernetesTxn, "pace": pace, "gap": gap, "aging": aging,
}

func main() {
	if len(os.Args) < 2 || loads[os.Args[1]] == nil {
		log.Fatalf("usage: load fill|get|txn|pace|gap|aging [flags]")
	}
	var o options
	flags := flag.NewFlagSet(os.Args[1], flag.ExitOnError)
	flags.StringVar(&o.endpoint, "endpoint", "127.0.0.1:2379", "comma-separated list of host:port endpoints")
	flags.IntVar(&o.clients, "clients", 1, "number of concurrent requests")
	flags.IntVar(&o.conns, "conns", 1, "number of connections that the clients share")
	flags.IntVar(&o.total, "total", 10000, "number of operations, or of keys for fill")
	flags.IntVar(&o.keySpace, "keys", 10000, "number of distinct keys")
	flags.IntVar(&o.valueSize, "val-size", 256, "size of each value in bytes")
	flags.IntVar(&o.stale, "stale", 20, "compare with a stale revision in every Nth transaction (0 disables this)")
	flags.StringVar(&o.prefix, "prefix", "/registry/load/", "prefix of all keys")
	flags.IntVar(&o.rate, "rate", 200, "requests per second, for pace and gap")
	flags.BoolVar(&o.reads, "reads", false, "for pace, send only gets, because a put waits for earlier writes")
	flags.Float64Var(&o.seconds, "seconds", 5, "duration in seconds, for pace")
	if err := flags.Parse(os.Args[2:]); err != nil {
		log.Fatal(err)
	}
	result, err := loads[os.Args[1]](o)
	if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}

func dial(o options) ([]*clientv3.Client, error) {
	var clients []*clientv3.Client
	for i := 0; i < max(o.conns, 1); i++ {
		client, err := clientv3.New(clientv3.Config{
			Endpoints:   strings.Split(o.endpoint, ","),
			DialTimeout: 10 * time.Second,
			Logger:      zap.NewNop(),
		})
		if err != nil {
			return nil, fmt.Errorf("connecting to %s: %w", o.endpoint, err)
		}
		clients = append(clients, client)
	}
	return clients, nil
}

// summarize sorts the latencies and computes their percentiles.
func summarize(latencies []time.Duration, elapsed time.Duration) report {
	sort.Slice(latencies, func(i, j int) bool { return latencies[i] < latencies[j] })
	at := func(share float64) float64 {
		if len(latencies) == 0 {
			return 0
		}
		return latencies[int(share*float64(len(latencies)-1))].Seconds() * 1000
	}
	return report{Operations: len(latencies), Seconds: elapsed.Seconds(), P50: at(0.5), P99: at(0.99), Max: at(1)}
}
