package main

import (
	"context"
	"fmt"
	"sort"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.etcd.io/etcd/client/v3/ordering"
	"go.uber.org/zap"
)

func session(c *clientv3.Client) *concurrency.Session {
	s, err := concurrency.NewSession(c, concurrency.WithTTL(10))
	must(err)
	return s
}

func lock(ctx context.Context, c *clientv3.Client) {
	one, two := session(c), session(c)
	first, second := concurrency.NewMutex(one, "mutex"), concurrency.NewMutex(two, "mutex")
	must(first.Lock(ctx))
	say("held", first.Key(), first.Header().Revision)
	failed("try", second.TryLock(ctx))
	order := make(chan string, 2)
	go func() {
		must(second.Lock(ctx))
		order <- "second"
	}()
	time.Sleep(300 * time.Millisecond)
	order <- "first lets go"
	must(first.Unlock(ctx))
	say(<-order, <-order)
	done, err := c.Txn(ctx).If(second.IsOwner()).Then(clientv3.OpPut("owner", "second")).Commit()
	must(err)
	say("owner", done.Succeeded)
	must(two.Close())
	must(first.Lock(ctx))
	must(first.Unlock(ctx))
	must(one.Close())
}

func election(ctx context.Context, c *clientv3.Client) {
	one, two := session(c), session(c)
	a, b := concurrency.NewElection(one, "chair"), concurrency.NewElection(two, "chair")
	must(a.Campaign(ctx, "alice"))
	observed := b.Observe(ctx)
	say("leader", string((<-observed).Kvs[0].Value))
	won := make(chan error)
	go func() { won <- b.Campaign(ctx, "bob") }()
	must(a.Proclaim(ctx, "alice again"))
	say("proclaimed", string((<-observed).Kvs[0].Value))
	time.Sleep(300 * time.Millisecond)
	must(a.Resign(ctx))
	must(<-won)
	say("next", string((<-observed).Kvs[0].Value))
	leader, err := a.Leader(ctx)
	must(err)
	say("seen by the other", string(leader.Kvs[0].Value), b.Rev() == leader.Kvs[0].CreateRevision)
	must(two.Close())
	_, err = a.Leader(ctx)
	failed("nobody", err)
	must(one.Close())
}

func stm(ctx context.Context, c *clientv3.Client) {
	for _, level := range []concurrency.Isolation{
		concurrency.SerializableSnapshot, concurrency.Serializable, concurrency.RepeatableReads, concurrency.ReadCommitted,
	} {
		_, err := c.Put(ctx, "stm/a", "100")
		must(err)
		errs := make(chan error)
		for range 4 {
			go func() {
				_, err := concurrency.NewSTM(c, func(s concurrency.STM) error {
					var n int
					fmt.Sscan(s.Get("stm/a"), &n)
					s.Put("stm/a", fmt.Sprint(n-10))
					s.Put("stm/b", fmt.Sprint(100-n+10))
					return nil
				}, concurrency.WithIsolation(level), concurrency.WithAbortContext(ctx))
				errs <- err
			}()
		}
		for range 4 {
			must(<-errs)
		}
		get, err := c.Get(ctx, "stm/a")
		must(err)
		if level != concurrency.ReadCommitted { // ReadCommitted can lose updates
			say(level, string(get.Kvs[0].Value))
		}
	}
}

func namespaced(ctx context.Context, c *clientv3.Client) {
	inner := namespace.NewKV(c.KV, "room/")
	_, err := inner.Put(ctx, "a", "1")
	must(err)
	get, err := inner.Get(ctx, "", clientv3.WithPrefix())
	must(err)
	outer, err := c.Get(ctx, "room/a")
	must(err)
	say(string(get.Kvs[0].Key), string(outer.Kvs[0].Key))
	done, err := inner.Txn(ctx).If(clientv3.Compare(clientv3.Version("a"), ">", 0)).Then(clientv3.OpDelete("a")).Commit()
	must(err)
	say("txn", done.Succeeded)
	watcher := namespace.NewWatcher(c.Watcher, "room/")
	answer := <-watcher.Watch(ctx, "a", clientv3.WithRev(outer.Kvs[0].ModRevision))
	say("watch", answer.Events[0].Type, string(answer.Events[0].Kv.Key))
	lessor := namespace.NewLease(c.Lease, "room/")
	grant, err := lessor.Grant(ctx, 100)
	must(err)
	_, err = inner.Put(ctx, "b", "1", clientv3.WithLease(grant.ID))
	must(err)
	info, err := lessor.TimeToLive(ctx, grant.ID, clientv3.WithAttachedKeys())
	must(err)
	say("lease", fmt.Sprintf("%s", info.Keys))
}

func naming(ctx context.Context, c *clientv3.Client) {
	manager, err := endpoints.NewManager(c, "service")
	must(err)
	must(manager.AddEndpoint(ctx, "service/one", endpoints.Endpoint{Addr: "10.0.0.1:1"}))
	updates, err := manager.NewWatchChannel(ctx)
	must(err)
	show(<-updates)
	must(manager.AddEndpoint(ctx, "service/two", endpoints.Endpoint{Addr: "10.0.0.2:2", Metadata: "m"}))
	show(<-updates)
	must(manager.DeleteEndpoint(ctx, "service/one"))
	show(<-updates)
	list, err := manager.List(ctx)
	must(err)
	say("list", list)
}

func show(updates []*endpoints.Update) {
	for _, u := range updates {
		say("update", u.Op, u.Key, u.Endpoint.Addr)
	}
}

func leased(ctx context.Context, c *clientv3.Client) {
	one, closeOne, err := leasing.NewKV(c, "leases/")
	must(err)
	defer closeOne()
	two, closeTwo, err := leasing.NewKV(c, "leases/")
	must(err)
	defer closeTwo()
	_, err = one.Put(ctx, "cached", "1")
	must(err)
	for range 3 {
		get, err := one.Get(ctx, "cached")
		must(err)
		say("one", string(get.Kvs[0].Value))
	}
	_, err = two.Put(ctx, "cached", "2")
	must(err)
	get, err := one.Get(ctx, "cached")
	must(err)
	say("one", string(get.Kvs[0].Value))
	done, err := two.Txn(ctx).If(clientv3.Compare(clientv3.Value("cached"), "=", "2")).Then(clientv3.OpPut("cached", "3")).Commit()
	must(err)
	get, err = one.Get(ctx, "cached")
	must(err)
	say("txn", done.Succeeded, string(get.Kvs[0].Value))
	del, err := one.Delete(ctx, "cached")
	must(err)
	say("deleted", del.Deleted)
}

func mirrored(ctx context.Context, c *clientv3.Client) {
	for i := range 2500 {
		_, err := c.Put(ctx, fmt.Sprintf("m/%04d", i), "v")
		must(err)
	}
	syncer := mirror.NewSyncer(c, "m/", 0)
	base, errs := syncer.SyncBase(ctx)
	total := 0
	for answer := range base {
		total += len(answer.Kvs)
	}
	must(<-errs)
	updates := syncer.SyncUpdates(ctx)
	_, err := c.Put(ctx, "m/0000", "new")
	must(err)
	answer := <-updates
	say(total, len(answer.Events), string(answer.Events[0].Kv.Value))
}

func ordered(ctx context.Context, c *clientv3.Client) {
	kv := ordering.NewKV(c.KV, func(clientv3.Op, clientv3.OpResponse, int64) error { return ordering.ErrNoGreaterRev })
	_, err := c.Put(ctx, "o", "1")
	must(err)
	get, err := kv.Get(ctx, "o")
	must(err)
	get, err = kv.Get(ctx, "o", clientv3.WithSerializable())
	must(err)
	say(string(get.Kvs[0].Value))
}

func kubernetesClient(ctx context.Context, c *clientv3.Client) {
	k, err := kubernetes.New(clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: wait, Logger: zap.NewNop()})
	must(err)
	defer k.Close()
	for i := range 5 {
		put, err := k.Kubernetes.OptimisticPut(ctx, fmt.Sprintf("/registry/pods/%d", i), []byte("v"), 0, kubernetes.PutOptions{})
		must(err)
		say("create", put.Succeeded)
	}
	again, err := k.Kubernetes.OptimisticPut(ctx, "/registry/pods/0", []byte("w"), 0, kubernetes.PutOptions{GetOnFailure: true})
	must(err)
	say("conflict", again.Succeeded, string(again.KV.Value))
	page, err := k.Kubernetes.List(ctx, "/registry/pods/", kubernetes.ListOptions{Limit: 2})
	must(err)
	var names []string
	for token := page; ; {
		for _, kv := range token.Kvs {
			names = append(names, string(kv.Key))
		}
		if token.Count <= int64(len(token.Kvs)) {
			break
		}
		next := string(token.Kvs[len(token.Kvs)-1].Key) + "\x00"
		token, err = k.Kubernetes.List(ctx, "/registry/pods/", kubernetes.ListOptions{Limit: 2, Continue: next, Revision: page.Revision})
		must(err)
		say("page", len(token.Kvs), token.Count)
	}
	sort.Strings(names)
	say("list", strings.Join(names, " "))
	count, err := k.Kubernetes.Count(ctx, "/registry/pods/", kubernetes.CountOptions{})
	must(err)
	say("count", count)
	get, err := k.Kubernetes.Get(ctx, "/registry/pods/0", kubernetes.GetOptions{})
	must(err)
	gone, err := k.Kubernetes.OptimisticDelete(ctx, "/registry/pods/0", get.KV.ModRevision, kubernetes.DeleteOptions{})
	must(err)
	late, err := k.Kubernetes.OptimisticDelete(ctx, "/registry/pods/1", 1, kubernetes.DeleteOptions{GetOnFailure: true})
	must(err)
	say("delete", gone.Succeeded, late.Succeeded, string(late.KV.Key))
}
