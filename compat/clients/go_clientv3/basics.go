package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func header(get *clientv3.GetResponse) string {
	h := get.Header
	return fmt.Sprint(h.ClusterId, h.MemberId, h.Revision, h.RaftTerm)
}

func kvs(get *clientv3.GetResponse) string {
	var found []string
	for _, kv := range get.Kvs {
		found = append(found, fmt.Sprintf("%s=%s(%d,%d,%d)", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version))
	}
	return fmt.Sprint(found, get.Count, get.More)
}

func kv(ctx context.Context, c *clientv3.Client) {
	for i := range 6 {
		put, err := c.Put(ctx, fmt.Sprintf("k/%d", i%4), fmt.Sprint(i), clientv3.WithPrevKV())
		must(err)
		say("put", put.Header.Revision, put.PrevKv != nil)
	}
	for _, o := range []struct {
		name string
		opts []clientv3.OpOption
	}{
		{"plain", nil},
		{"prefix", []clientv3.OpOption{clientv3.WithPrefix()}},
		{"serializable", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithSerializable()}},
		{"limit", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithLimit(2)}},
		{"keys", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithKeysOnly()}},
		{"count", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithCountOnly()}},
		{"from key", []clientv3.OpOption{clientv3.WithFromKey()}},
		{"revision", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(3)}},
		{"sorted", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend)}},
		{"by value", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend)}},
		{"first", clientv3.WithFirstKey()}, {"last", clientv3.WithLastRev()},
		{"window", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithMinModRev(4), clientv3.WithMaxModRev(6)}},
		{"created", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithMinCreateRev(3), clientv3.WithMaxCreateRev(4)}},
	} {
		get, err := c.Get(ctx, "k/", o.opts...)
		must(err)
		say(o.name, header(get), kvs(get))
	}
	_, err := c.Get(ctx, "k/", clientv3.WithRev(1000))
	failed("future", err)
	_, err = c.Put(ctx, "", "x")
	failed("empty key", err)
	_, err = c.Put(ctx, "large", strings.Repeat("x", 1_600_000))
	failed("large", err)
	del, err := c.Delete(ctx, "k/0", clientv3.WithRange("k/2"), clientv3.WithPrevKV())
	must(err)
	say("delete", del.Deleted, len(del.PrevKvs), del.Header.Revision)
	_, err = c.Compact(ctx, del.Header.Revision-2, clientv3.WithCompactPhysical())
	must(err)
	_, err = c.Get(ctx, "k/", clientv3.WithRev(2))
	failed("compacted", err)
}

func stream(ctx context.Context, c *clientv3.Client) {
	for i := range 300 {
		_, err := c.Put(ctx, fmt.Sprintf("s/%03d", i), strings.Repeat("v", 1000))
		must(err)
	}
	chunks, err := c.GetStream(ctx, "s/", clientv3.WithPrefix())
	must(err)
	var last string
	total := 0
	for chunk := range chunks {
		must(chunk.Err())
		total += len(chunk.RangeResponse.Kvs)
		for _, one := range chunk.RangeResponse.Kvs {
			last = string(one.Key)
		}
	}
	say(total, last)
}

func txn(ctx context.Context, c *clientv3.Client) {
	for range 2 {
		done, err := c.Txn(ctx).
			If(clientv3.Compare(clientv3.Version("t"), "=", 0), clientv3.Compare(clientv3.LeaseValue("t"), "=", 0)).
			Then(clientv3.OpPut("t", "1"), clientv3.OpGet("t"), clientv3.OpTxn(
				[]clientv3.Cmp{clientv3.Compare(clientv3.Value("t"), "=", "1")},
				[]clientv3.Op{clientv3.OpPut("nested", "then")}, []clientv3.Op{clientv3.OpPut("nested", "else")})).
			Else(clientv3.OpGet("t"), clientv3.OpDelete("nested", clientv3.WithPrevKV())).
			Commit()
		must(err)
		say(done.Succeeded, done.Header.Revision, len(done.Responses), done.Responses)
	}
	compare := clientv3.Compare(clientv3.ModRevision("t").WithPrefix(), "<", 1_000_000)
	done, err := c.Txn(ctx).If(compare).Then(clientv3.OpDelete("t")).Commit()
	must(err)
	say("range compare", done.Succeeded)
	_, err = c.Txn(ctx).Then(clientv3.OpPut("d", "1"), clientv3.OpPut("d", "2")).Commit()
	failed("twice", err)
	_, err = c.Txn(ctx).Then(make129()...).Commit()
	failed("129", err)
}

func make129() (ops []clientv3.Op) {
	for i := range 129 {
		ops = append(ops, clientv3.OpGet(fmt.Sprint(i)))
	}
	return ops
}

func leases(ctx context.Context, c *clientv3.Client) {
	one, err := c.Grant(ctx, 100)
	must(err)
	_, err = c.Put(ctx, "leased", "1", clientv3.WithLease(one.ID))
	must(err)
	info, err := c.TimeToLive(ctx, one.ID, clientv3.WithAttachedKeys())
	must(err)
	say(one.TTL, info.GrantedTTL, info.TTL >= 80, fmt.Sprintf("%s", info.Keys))
	alive, err := c.KeepAliveOnce(ctx, one.ID)
	must(err)
	say("kept", alive.TTL)
	_, err = c.Put(ctx, "leased", "2", clientv3.WithIgnoreLease())
	must(err)
	list, err := c.Leases(ctx)
	must(err)
	say("leases", len(list.Leases))
	_, err = c.Revoke(ctx, one.ID)
	must(err)
	get, err := c.Get(ctx, "leased")
	must(err)
	say("revoked", get.Count)
	_, err = c.Revoke(ctx, one.ID)
	failed("revoke again", err)
	_, err = c.KeepAliveOnce(ctx, one.ID)
	failed("keep", err)
	info, err = c.TimeToLive(ctx, one.ID)
	say("gone", info.TTL, err)
	_, err = c.Put(ctx, "leased", "1", clientv3.WithLease(4711))
	failed("put", err)
	short, err := c.Grant(ctx, 1)
	must(err)
	_, err = c.Put(ctx, "short", "1", clientv3.WithLease(short.ID))
	must(err)
	kept, err := c.KeepAlive(ctx, short.ID)
	must(err)
	time.Sleep(3 * time.Second)
	say("alive", (<-kept).TTL)
	get, err = c.Get(ctx, "short")
	must(err)
	say("still there", get.Count)
}

func watch(ctx context.Context, c *clientv3.Client) {
	first, err := c.Put(ctx, "w/a", "1")
	must(err)
	start := first.Header.Revision
	for _, op := range []clientv3.Op{
		clientv3.OpPut("w/a", "2"), clientv3.OpDelete("w/a"), clientv3.OpPut("w/b", "3"),
		clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("w/c", "4"), clientv3.OpPut("w/d", "5")}, nil),
	} {
		_, err = c.Do(ctx, op)
		must(err)
	}
	for _, o := range []struct {
		name   string
		events int
		opts   []clientv3.OpOption
	}{
		{"prefix", 6, []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithPrevKV()}},
		{"deletes", 1, []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithFilterPut()}},
		{"puts", 5, []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithFilterDelete(), clientv3.WithFragment()}},
		{"one key", 0, nil},
	} {
		events(ctx, c, o.name, o.events, append(o.opts, clientv3.WithRev(start)))
	}
	progress(ctx, c)
	_, err = c.Compact(ctx, start+1)
	must(err)
	for answer := range c.Watch(ctx, "w/", clientv3.WithPrefix(), clientv3.WithRev(start)) {
		say("compacted", answer.Canceled, answer.CompactRevision == start+1, answer.Err())
	}
}

func events(ctx context.Context, c *clientv3.Client, name string, count int, opts []clientv3.OpOption) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	channel := c.Watch(ctx, "w/", opts...)
	for seen := 0; seen < count; {
		answer := <-channel
		must(answer.Err())
		for _, e := range answer.Events {
			say(name, e.Type, string(e.Kv.Key), string(e.Kv.Value), e.Kv.ModRevision, e.Kv.Version, e.PrevKv != nil)
			seen++
		}
	}
}

func progress(ctx context.Context, c *clientv3.Client) {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	channel := c.Watch(ctx, "w/quiet", clientv3.WithCreatedNotify())
	say("created", (<-channel).Created)
	must(c.RequestProgress(ctx))
	answer := <-channel
	say("progress", answer.IsProgressNotify(), answer.Header.Revision)
}

func maintenance(ctx context.Context, c *clientv3.Client) {
	s, err := c.Status(ctx, endpoint)
	must(err)
	say(s.Version, s.StorageVersion, s.Leader, s.RaftTerm, s.Errors, s.IsLearner, s.DbSizeQuota, s.DbSize > 0, s.RaftIndex == s.RaftAppliedIndex)
	_, err = c.Defragment(ctx, endpoint)
	must(err)
	hash, err := c.HashKV(ctx, endpoint, 0)
	must(err)
	say("hash", hash.Header.Revision, hash.HashRevision, hash.CompactRevision)
	_, err = c.HashKV(ctx, endpoint, 1_000_000)
	failed("future hash", err)
	alarms, err := c.AlarmList(ctx)
	must(err)
	say("alarms", len(alarms.Alarms))
	_, err = c.MoveLeader(ctx, 4711)
	failed("move leader", err)
	_, err = c.Downgrade(ctx, clientv3.DowngradeValidate, "3.6")
	failed("downgrade", err)
	_, err = c.Downgrade(ctx, clientv3.DowngradeValidate, "3.1")
	failed("downgrade", err)
	_, err = c.Downgrade(ctx, clientv3.DowngradeCancel, "")
	failed("cancel", err)
}

func snapshot(ctx context.Context, c *clientv3.Client) {
	answer, err := c.SnapshotWithVersion(ctx)
	must(err)
	size, err := io.Copy(io.Discard, answer.Snapshot)
	must(err)
	say(answer.Version, size > 8192, (size-32)%4096)
}

func cluster(ctx context.Context, c *clientv3.Client) {
	list, err := c.MemberList(ctx)
	must(err)
	say(list.Members)
	learner, err := c.MemberAddAsLearner(ctx, []string{"http://localhost:9999"})
	must(err)
	id := learner.Member.ID
	say("added", learner.Member.PeerURLs, learner.Member.IsLearner, len(learner.Members))
	_, err = c.MemberAddAsLearner(ctx, []string{"http://localhost:9998"})
	failed("second learner", err)
	// A member ID is a hash of the URLs and the current second. With the learner's URL alone, the error would depend on the time.
	_, err = c.MemberAdd(ctx, []string{"http://localhost:9999", "http://localhost:9996"})
	failed("same URL", err)
	_, err = c.MemberPromote(ctx, id)
	failed("promote", err)
	changed, err := c.MemberUpdate(ctx, id, []string{"http://localhost:9997"})
	must(err)
	say("updated", len(changed.Members))
	gone, err := c.MemberRemove(ctx, id)
	must(err)
	say("removed", len(gone.Members))
	_, err = c.MemberRemove(ctx, id)
	failed("again", err)
	must(c.Sync(ctx))
	c.SetEndpoints(endpoint)
}

func reconnect(ctx context.Context, c *clientv3.Client) {
	_, err := c.Put(ctx, "kept", "1")
	must(err)
	channel := c.Watch(ctx, "kept")
	grant, err := c.Grant(ctx, 60)
	must(err)
	alive, err := c.KeepAlive(ctx, grant.ID)
	must(err)
	<-alive
	time.Sleep(500 * time.Millisecond)
	restart()
	for {
		get, err := c.Get(ctx, "kept")
		if err == nil {
			say(kvs(get))
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	_, err = c.Put(ctx, "kept", "2")
	must(err)
	for last := ""; last != "2"; { // the events arrive in one or two responses, depending on when the watch reconnects
		answer := <-channel
		must(answer.Err())
		for _, e := range answer.Events {
			last = string(e.Kv.Value)
			say("watch", last, e.Kv.ModRevision)
		}
	}
	info, err := c.TimeToLive(ctx, grant.ID)
	must(err)
	say("lease", info.TTL > 0)
}

func auth(ctx context.Context, c *clientv3.Client) {
	root, err := account(ctx, c)
	must(err)
	_, err = c.Get(ctx, "a/1")
	failed("nobody", err)
	_, err = connect("root", "wrong")
	failed("wrong", err)
	reader, err := connect("reader", "word")
	must(err)
	_, err = reader.Get(ctx, "a/", clientv3.WithPrefix())
	failed("own", err)
	_, err = reader.Put(ctx, "a/1", "x")
	failed("write", err)
	for answer := range reader.Watch(ctx, "b/", clientv3.WithPrefix()) {
		say("watch", answer.Canceled, answer.Err())
	}
	_, err = reader.UserList(ctx)
	failed("list", err)
	role, err := root.RoleGet(ctx, "readers")
	must(err)
	say("role", role.Perm)
	on, err := root.AuthStatus(ctx)
	must(err)
	say("status", on.Enabled, on.AuthRevision)
	_, err = root.UserChangePassword(ctx, "reader", "new")
	must(err)
	_, err = root.AuthDisable(ctx)
	must(err)
	users, err := c.UserList(ctx)
	must(err)
	say("users", users.Users)
}

// account creates the users root and reader, enables authentication, and authenticates as root.
func account(ctx context.Context, c *clientv3.Client) (*clientv3.Client, error) {
	for _, step := range []func() error{
		func() error { _, err := c.UserAdd(ctx, "root", "secret"); return err },
		func() error { _, err := c.UserAdd(ctx, "reader", "word"); return err },
		func() error { _, err := c.RoleAdd(ctx, "root"); return err },
		func() error { _, err := c.RoleAdd(ctx, "readers"); return err },
		func() error {
			_, err := c.RoleGrantPermission(ctx, "readers", "a/", "a0", clientv3.PermissionType(clientv3.PermRead))
			return err
		},
		func() error { _, err := c.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := c.UserGrantRole(ctx, "reader", "readers"); return err },
		func() error { _, err := c.AuthEnable(ctx); return err },
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return connect("root", "secret")
}
