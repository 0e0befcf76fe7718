import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.auth.Permission;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.kv.TxnResponse;
import io.etcd.jetcd.lease.LeaseTimeToLiveResponse;
import io.etcd.jetcd.maintenance.StatusResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.DeleteOption;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchEvent;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

/** Tests the entire API of jetcd. Prints one "feature: text" line per observation. */
public final class Program {
    private static final String ENDPOINT = "http://" + System.getenv("COMPAT_ENDPOINT");
    private static final BufferedReader STDIN = new BufferedReader(new InputStreamReader(System.in));
    private static String feature = "";

    interface Part {
        void play(Client c) throws Exception;
    }

    interface Call {
        Object run() throws Exception;
    }

    static ByteSequence b(String text) {
        return ByteSequence.from(text, StandardCharsets.UTF_8);
    }

    static <T> T get(CompletableFuture<T> future) throws Exception {
        return future.get(25, TimeUnit.SECONDS);
    }

    static void say(Object... values) {
        StringBuilder text = new StringBuilder();
        for (Object value : values) {
            text.append(text.length() == 0 ? "" : " ").append(value);
        }
        System.out.println(feature + ": " + text.toString().replaceAll("\\b7[0-9]{17,18}\\b", "LEASE").replace("\n", " "));
    }

    static void refused(String what, Call call) {
        try {
            say(what, "gave", call.run());
        } catch (Exception error) {
            Throwable cause = error.getCause() == null ? error : error.getCause();
            say(what, "refused:", cause.getClass().getSimpleName(), cause.getMessage());
        }
    }

    static String kvs(List<KeyValue> found) {
        return found.stream()
            .map(kv -> kv.getKey() + "=" + kv.getValue() + "(" + kv.getCreateRevision() + "," + kv.getModRevision() + "," + kv.getVersion() + ")")
            .collect(Collectors.joining(" "));
    }

    static void kv(Client c) throws Exception {
        KV kv = c.getKVClient();
        say("put", get(kv.put(b("a"), b("1"))).getHeader().getRevision());
        say("previous", get(kv.put(b("a"), b("2"), PutOption.builder().withPrevKV().build())).getPrevKv().getValue());
        for (String name : List.of("p/1", "p/2", "p/3")) {
            get(kv.put(b(name), b(name.toUpperCase())));
        }
        GetOption prefix = GetOption.builder().isPrefix(true).withSortField(GetOption.SortTarget.MOD).withSortOrder(GetOption.SortOrder.DESCEND).build();
        GetResponse all = get(kv.get(b("p/"), prefix));
        say("prefix", kvs(all.getKvs()), all.getCount(), all.isMore());
        GetResponse limited = get(kv.get(b("p/"), GetOption.builder().isPrefix(true).withLimit(2).withKeysOnly(true).build()));
        say("limit", kvs(limited.getKvs()), limited.getCount(), limited.isMore());
        say("count", get(kv.get(b("p/"), GetOption.builder().isPrefix(true).withCountOnly(true).build())).getCount());
        say("revision", kvs(get(kv.get(b("a"), GetOption.builder().withRevision(2).withSerializable(true).build())).getKvs()));
        refused("future", () -> get(kv.get(b("a"), GetOption.builder().withRevision(1000).build())));
        refused("large", () -> get(kv.put(b("large"), b("x".repeat(1_600_000)))));
        say("delete", get(kv.delete(b("p/"), DeleteOption.builder().isPrefix(true).withPrevKV(true).build())).getPrevKvs().size());
        say("compact", get(kv.compact(4)).getHeader().getRevision());
        refused("compacted", () -> get(kv.get(b("a"), GetOption.builder().withRevision(2).build())));
    }

    static void txn(Client c) throws Exception {
        KV kv = c.getKVClient();
        get(kv.put(b("t"), b("1")));
        for (String value : List.of("1", "9")) {
            TxnResponse done = get(kv.txn().If(new Cmp(b("t"), Cmp.Op.EQUAL, CmpTarget.value(b(value))))
                .Then(Op.put(b("t"), b("2"), PutOption.builder().withPrevKV().build()), Op.get(b("t"), GetOption.DEFAULT))
                .Else(Op.get(b("t"), GetOption.DEFAULT)).commit());
            say(done.isSucceeded(), done.getPutResponses().size(), kvs(done.getGetResponses().get(0).getKvs()));
        }
        refused("twice", () -> get(kv.txn().Then(Op.put(b("d"), b("1"), PutOption.DEFAULT), Op.put(b("d"), b("2"), PutOption.DEFAULT)).commit()));
    }

    static void lease(Client c) throws Exception {
        long id = get(c.getLeaseClient().grant(100)).getID();
        get(c.getKVClient().put(b("leased"), b("1"), PutOption.builder().withLeaseId(id).build()));
        LeaseTimeToLiveResponse info = get(c.getLeaseClient().timeToLive(id, LeaseOption.builder().withAttachedKeys().build()));
        say(info.getGrantedTTL(), info.getTTL() >= 98, info.getKeys());
        say("kept", get(c.getLeaseClient().keepAliveOnce(id)).getTTL());
        get(c.getLeaseClient().revoke(id));
        say("revoked", get(c.getKVClient().get(b("leased"))).getCount());
        refused("again", () -> get(c.getLeaseClient().revoke(id)));
        refused("put", () -> get(c.getKVClient().put(b("leased"), b("1"), PutOption.builder().withLeaseId(4711).build())));
        long shortly = get(c.getLeaseClient().grant(1)).getID();
        get(c.getKVClient().put(b("short"), b("1"), PutOption.builder().withLeaseId(shortly).build()));
        while (get(c.getKVClient().get(b("short"))).getCount() > 0) {
            Thread.sleep(100);
        }
        say("expired");
    }

    static void watch(Client c) throws Exception {
        KV kv = c.getKVClient();
        long start = get(kv.put(b("w/a"), b("1"))).getHeader().getRevision();
        get(kv.put(b("w/a"), b("2")));
        get(kv.delete(b("w/a")));
        get(kv.put(b("w/b"), b("3")));
        BlockingQueue<WatchEvent> events = new LinkedBlockingQueue<>();
        BlockingQueue<Throwable> errors = new LinkedBlockingQueue<>();
        WatchOption history = WatchOption.builder().isPrefix(true).withRevision(start).withPrevKV(true).build();
        try (Watch.Watcher watcher = c.getWatchClient().watch(b("w/"), history, answer -> events.addAll(answer.getEvents()))) {
            for (int i = 0; i < 4; i++) {
                show(events.poll(25, TimeUnit.SECONDS));
            }
            get(kv.put(b("w/live"), b("now")));
            show(events.poll(25, TimeUnit.SECONDS));
        }
        get(kv.compact(start + 1));
        WatchOption old = WatchOption.builder().withRevision(start).build();
        try (Watch.Watcher watcher = c.getWatchClient().watch(b("w/a"), old, Watch.listener(answer -> { }, errors::add))) {
            Throwable error = errors.poll(25, TimeUnit.SECONDS);
            say("compacted", error.getClass().getSimpleName(), error.getMessage());
        }
    }

    static void show(WatchEvent event) {
        say(event.getEventType(), kvs(List.of(event.getKeyValue())), "before", event.getPrevKV().getValue());
    }

    static void lock(Client c) throws Exception {
        long one = get(c.getLeaseClient().grant(30)).getID();
        long two = get(c.getLeaseClient().grant(30)).getID();
        ByteSequence key = get(c.getLockClient().lock(b("mutex"), one)).getKey();
        say("held", key.toString().replaceAll("/.*", "/LEASE"));
        CompletableFuture<?> second = c.getLockClient().lock(b("mutex"), two);
        Thread.sleep(300);
        say("second waits", !second.isDone());
        get(c.getLockClient().unlock(key));
        get(second);
        say("second has it");
        get(c.getLeaseClient().revoke(two));
        refused("without a lease", () -> get(c.getLockClient().lock(b("mutex"), 4711)));
    }

    static void election(Client c) throws Exception {
        long lease = get(c.getLeaseClient().grant(30)).getID();
        var key = get(c.getElectionClient().campaign(b("chair"), lease, b("alice"))).getLeader();
        say("leader", get(c.getElectionClient().leader(b("chair"))).getKv().getValue());
        get(c.getElectionClient().proclaim(key, b("alice again")));
        say("proclaimed", get(c.getElectionClient().leader(b("chair"))).getKv().getValue());
        get(c.getElectionClient().resign(key));
        refused("nobody", () -> get(c.getElectionClient().leader(b("chair"))));
    }

    static void namespace(Client c) throws Exception {
        try (Client inner = Client.builder().endpoints(URI.create(ENDPOINT)).namespace(b("room/")).build()) {
            get(inner.getKVClient().put(b("a"), b("1")));
            say(kvs(get(inner.getKVClient().get(b("a"))).getKvs()), kvs(get(c.getKVClient().get(b("room/a"))).getKvs()));
        }
    }

    static void maintenance(Client c) throws Exception {
        StatusResponse status = get(c.getMaintenanceClient().statusMember(ENDPOINT));
        say(status.getVersion(), status.getLeader(), status.getRaftTerm(), status.getDbSize() > 0);
        say(get(c.getMaintenanceClient().listAlarms()).getAlarms().size());
        get(c.getMaintenanceClient().defragmentMember(ENDPOINT));
        say("hash", get(c.getMaintenanceClient().hashKV(ENDPOINT, 0)).getCompacted());
        refused("move", () -> get(c.getMaintenanceClient().moveLeader(4711)));
    }

    static void snapshot(Client c) throws Exception {
        ByteArrayOutputStream whole = new ByteArrayOutputStream();
        long size = get(c.getMaintenanceClient().snapshot(whole));
        say(size > 8192, (size - 32) % 4096);
    }

    static void cluster(Client c) throws Exception {
        get(c.getClusterClient().listMember()).getMembers().forEach(m -> say(m.getId(), m.getName(), m.getPeerURIs(), m.getClientURIs()));
        refused("remove", () -> get(c.getClusterClient().removeMember(4711)));
    }

    static void reconnect(Client c) throws Exception {
        get(c.getKVClient().put(b("kept"), b("1")));
        BlockingQueue<WatchEvent> events = new LinkedBlockingQueue<>();
        try (Watch.Watcher watcher = c.getWatchClient().watch(b("kept"), answer -> events.addAll(answer.getEvents()))) {
            Thread.sleep(500);
            System.out.println("!restart");
            STDIN.readLine();
            say(kvs(get(c.getKVClient().get(b("kept"))).getKvs()));
            get(c.getKVClient().put(b("kept"), b("2")));
            WatchEvent event = events.poll(25, TimeUnit.SECONDS);
            say("watch", event == null ? "nothing" : event.getKeyValue().getValue());
        }
    }

    static void auth(Client c) throws Exception {
        get(c.getAuthClient().userAdd(b("root"), b("secret")));
        get(c.getAuthClient().roleAdd(b("root")));
        get(c.getAuthClient().userGrantRole(b("root"), b("root")));
        get(c.getAuthClient().userAdd(b("guest"), b("word")));
        get(c.getAuthClient().roleAdd(b("readers")));
        get(c.getAuthClient().roleGrantPermission(b("readers"), b("a"), b("b"), Permission.Type.READ));
        get(c.getAuthClient().userGrantRole(b("guest"), b("readers")));
        get(c.getAuthClient().authEnable());
        refused("nobody", () -> get(c.getKVClient().get(b("a"))).getCount());
        try (Client guest = as("guest", "word"); Client root = as("root", "secret")) {
            say("read", get(guest.getKVClient().get(b("a"))).getCount());
            refused("write", () -> get(guest.getKVClient().put(b("a"), b("x"))));
            say("users", get(root.getAuthClient().userList()).getUsers(), get(root.getAuthClient().roleList()).getRoles());
            say("role", get(root.getAuthClient().roleGet(b("readers"))).getPermissions().size());
            get(root.getAuthClient().authDisable());
        }
        say("off", get(c.getKVClient().get(b("a"))).getCount());
    }

    static Client as(String user, String password) {
        return Client.builder().endpoints(URI.create(ENDPOINT)).user(b(user)).password(b(password)).build();
    }

    static void play(String name, Part part, Client c) {
        feature = name;
        try {
            part.play(c);
        } catch (Exception error) {
            say("!broken", error);
        }
    }

    public static void main(String[] arguments) {
        Client c = Client.builder().endpoints(URI.create(ENDPOINT)).build();
        play("kv", Program::kv, c);
        play("txn", Program::txn, c);
        play("lease", Program::lease, c);
        play("watch", Program::watch, c);
        play("lock", Program::lock, c);
        play("election", Program::election, c);
        play("namespace", Program::namespace, c);
        play("maintenance", Program::maintenance, c);
        play("snapshot", Program::snapshot, c);
        play("cluster", Program::cluster, c);
        play("reconnect", Program::reconnect, c);
        play("auth", Program::auth, c);
        System.exit(0);
    }
}
