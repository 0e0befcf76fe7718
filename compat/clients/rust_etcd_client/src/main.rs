//! Tests the entire API of etcd-client. Prints one "feature: text" line per observation.

use etcd_client::*;
use std::fmt::Debug;
use std::io::BufRead;
use std::time::Duration;
use tokio::time::{sleep, timeout};

type Done = std::result::Result<(), Box<dyn std::error::Error>>;

const WAIT: Duration = Duration::from_secs(25);

fn endpoint() -> String {
    std::env::var("COMPAT_ENDPOINT").unwrap()
}

fn refused<T: Debug>(feature: &str, what: &str, answer: Result<T, Error>) {
    match answer {
        Ok(_) => println!("{feature}: {what} succeeded"),
        Err(Error::GRpcStatus(status)) => {
            println!("{feature}: {what} refused: {:?} {}", status.code(), status.message())
        }
        Err(error) => println!("{feature}: {what} refused: {error}"),
    }
}

fn kvs(found: &[KeyValue]) -> String {
    let shown: Vec<String> = found
        .iter()
        .map(|kv| {
            let (key, value) = (String::from_utf8_lossy(kv.key()), String::from_utf8_lossy(kv.value()));
            format!("{key}={value}({},{},{})", kv.create_revision(), kv.mod_revision(), kv.version())
        })
        .collect();
    shown.join(" ")
}

async fn kv(c: &mut Client) -> Done {
    let put = c.put("a", "1", None).await?;
    let header = put.header().unwrap();
    println!("kv: put {} {} {} {}", header.revision(), header.cluster_id(), header.member_id(), header.raft_term());
    let put = c.put("a", "2", Some(PutOptions::new().with_prev_key())).await?;
    println!("kv: previous {}", put.prev_key().unwrap().value_str()?);
    for name in ["p/1", "p/2", "p/3"] {
        c.put(name, name.to_uppercase(), None).await?;
    }
    let sorted = GetOptions::new().with_prefix().with_sort(SortTarget::Mod, SortOrder::Descend);
    let get = c.get("p/", Some(sorted)).await?;
    println!("kv: prefix {} {} {}", kvs(get.kvs()), get.count(), get.more());
    let get = c.get("p/", Some(GetOptions::new().with_prefix().with_limit(2).with_keys_only())).await?;
    println!("kv: limit {} {} {}", kvs(get.kvs()), get.count(), get.more());
    let get = c.get("p/", Some(GetOptions::new().with_prefix().with_count_only())).await?;
    println!("kv: count {}", get.count());
    let get = c.get("a", Some(GetOptions::new().with_revision(2).with_serializable())).await?;
    println!("kv: revision {}", kvs(get.kvs()));
    refused("kv", "future", c.get("a", Some(GetOptions::new().with_revision(1000))).await);
    refused("kv", "large", c.put("large", vec![0; 1_600_000], None).await);
    refused("kv", "empty", c.put("", "x", None).await);
    let gone = c.delete("p/", Some(DeleteOptions::new().with_prefix().with_prev_key())).await?;
    println!("kv: delete {} {}", gone.deleted(), kvs(gone.prev_kvs()));
    c.compact(4, Some(CompactionOptions::new().with_physical())).await?;
    refused("kv", "compacted", c.get("a", Some(GetOptions::new().with_revision(2))).await);
    Ok(())
}

async fn txn(c: &mut Client) -> Done {
    c.put("t", "1", None).await?;
    for value in ["1", "9"] {
        let txn = Txn::new()
            .when([Compare::value("t", CompareOp::Equal, value), Compare::version("t", CompareOp::Greater, 0)])
            .and_then([TxnOp::put("t", "2", None), TxnOp::get("t", None)])
            .or_else([TxnOp::get("t", None), TxnOp::delete("nothing", None)]);
        let done = c.txn(txn).await?;
        println!("txn: {} {}", done.succeeded(), done.op_responses().len());
        for answer in done.op_responses() {
            if let TxnOpResponse::Get(get) = answer {
                println!("txn: get {}", kvs(get.kvs()));
            }
        }
    }
    let twice = Txn::new().and_then([TxnOp::put("d", "1", None), TxnOp::put("d", "2", None)]);
    refused("txn", "twice", c.txn(twice).await);
    Ok(())
}

async fn lease(c: &mut Client) -> Done {
    let id = c.lease_grant(100, None).await?.id();
    c.put("leased", "1", Some(PutOptions::new().with_lease(id))).await?;
    let info = c.lease_time_to_live(id, Some(LeaseTimeToLiveOptions::new().with_keys())).await?;
    println!("lease: {} {} {:?}", info.granted_ttl(), info.ttl() >= 98, info.keys());
    let (mut keeper, mut stream) = c.lease_keep_alive(id).await?;
    keeper.keep_alive().await?;
    println!("lease: kept {}", stream.message().await?.unwrap().ttl());
    println!("lease: leases {}", c.leases().await?.leases().len());
    c.lease_revoke(id).await?;
    println!("lease: revoked {}", c.get("leased", None).await?.count());
    refused("lease", "again", c.lease_revoke(id).await);
    refused("lease", "put", c.put("leased", "1", Some(PutOptions::new().with_lease(4711))).await);
    let short = c.lease_grant(1, None).await?.id();
    c.put("short", "1", Some(PutOptions::new().with_lease(short))).await?;
    while c.get("short", None).await?.count() > 0 {
        sleep(Duration::from_millis(100)).await;
    }
    println!("lease: expired");
    Ok(())
}

async fn watch(c: &mut Client) -> Done {
    let start = c.put("w/a", "1", None).await?.header().unwrap().revision();
    c.put("w/a", "2", None).await?;
    c.delete("w/a", None).await?;
    c.put("w/b", "3", None).await?;
    let history = WatchOptions::new().with_prefix().with_start_revision(start).with_prev_key();
    let mut stream = c.watch("w/", Some(history)).await?;
    events(&mut stream, 4).await?;
    c.put("w/live", "now", None).await?;
    events(&mut stream, 1).await?;
    stream.request_progress().await?;
    let answer = timeout(WAIT, stream.message()).await??.unwrap();
    println!("watch: progress {} {}", answer.events().len(), answer.header().unwrap().revision());
    c.compact(start + 1, None).await?;
    stream.watch("w/a", Some(WatchOptions::new().with_start_revision(start))).await?;
    for _ in 0..2 {
        let answer = timeout(WAIT, stream.message()).await??.unwrap();
        let behind = answer.compact_revision() - start;
        println!("watch: created {} canceled {} {behind} {}", answer.created(), answer.canceled(), answer.cancel_reason());
        if answer.canceled() {
            break;
        }
    }
    Ok(())
}

async fn events(stream: &mut WatchStream, count: usize) -> Done {
    let mut seen = 0;
    while seen < count {
        let answer = timeout(WAIT, stream.message()).await??.unwrap();
        if answer.created() {
            println!("watch: created {}", answer.watch_id());
        }
        for event in answer.events() {
            let before = event.prev_kv().map(|kv| kv.value_str().unwrap_or("").to_string());
            println!("watch: {:?} {} before {before:?}", event.event_type(), kvs(&[event.kv().unwrap().clone()]));
            seen += 1;
        }
    }
    Ok(())
}

async fn lock(c: &mut Client) -> Done {
    let key = c.lock("mutex", None).await?.key().to_vec();
    println!("lock: held {}", String::from_utf8_lossy(&key).split('/').next().unwrap());
    let mut other = c.clone();
    let second = tokio::spawn(async move { other.lock("mutex", None).await.map(|held| held.key().to_vec()) });
    sleep(Duration::from_millis(300)).await;
    println!("lock: second waits {}", !second.is_finished());
    c.unlock(key).await?;
    c.unlock(timeout(WAIT, second).await???).await?;
    println!("lock: second had it");
    Ok(())
}

async fn election(c: &mut Client) -> Done {
    let id = c.lease_grant(30, None).await?.id();
    let leader = c.campaign("chair", "alice", id).await?.leader().unwrap().clone();
    println!("election: {} {}", leader.name_str()?, leader.lease() == id);
    let mut observed = c.observe("chair").await?;
    println!("election: observed {}", kv_value(timeout(WAIT, observed.message()).await??.unwrap())?);
    c.proclaim("alice again", Some(ProclaimOptions::new().with_leader(leader.clone()))).await?;
    println!("election: observed {}", kv_value(timeout(WAIT, observed.message()).await??.unwrap())?);
    println!("election: leader {}", kv_value(c.leader("chair").await?)?);
    c.resign(Some(ResignOptions::new().with_leader(leader))).await?;
    refused("election", "nobody", c.leader("chair").await);
    Ok(())
}

fn kv_value(answer: LeaderResponse) -> Result<String, Error> {
    Ok(answer.kv().unwrap().value_str()?.to_string())
}

async fn maintenance(c: &mut Client) -> Done {
    let status = c.status().await?;
    println!("maintenance: {} {} {} {}", status.version(), status.leader(), status.raft_term(), status.is_learner());
    println!("maintenance: {} {}", status.storage_version(), status.db_size_quota());
    println!("maintenance: alarms {}", c.alarm(AlarmAction::Get, AlarmType::None, None).await?.alarms().len());
    c.defragment().await?;
    println!("maintenance: hash {}", c.hash_kv(0).await?.hash_revision() > 0);
    refused("maintenance", "move", c.move_leader(4711).await);
    Ok(())
}

async fn snapshot(c: &mut Client) -> Done {
    let mut stream = c.snapshot().await?;
    let mut size = 0;
    while let Some(part) = stream.message().await? {
        size += part.blob().len();
    }
    println!("snapshot: {} {}", size > 8192, (size - 32) % 4096);
    Ok(())
}

async fn cluster(c: &mut Client) -> Done {
    for one in c.member_list().await?.members() {
        println!("cluster: {} {} {:?} {:?}", one.id(), one.name(), one.peer_urls(), one.client_urls());
    }
    let learner = c.member_add(["http://localhost:9999"], Some(MemberAddOptions::new().with_is_learner())).await?;
    let id = learner.member().unwrap().id();
    println!("cluster: added {}", learner.member_list().len());
    refused("cluster", "promote", c.member_promote(id).await);
    println!("cluster: removed {}", c.member_remove(id).await?.members().len());
    refused("cluster", "again", c.member_remove(id).await);
    Ok(())
}

async fn reconnect(c: &mut Client) -> Done {
    c.put("kept", "1", None).await?;
    println!("!restart");
    std::io::stdin().lock().lines().next();
    for _ in 0..100 {
        match c.get("kept", None).await {
            Ok(get) => {
                println!("reconnect: {}", kvs(get.kvs()));
                break;
            }
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
    Ok(())
}

async fn auth(c: &mut Client) -> Done {
    c.user_add("root", "secret", None).await?;
    c.role_add("root").await?;
    c.user_grant_role("root", "root").await?;
    c.user_add("guest", "word", None).await?;
    c.role_add("readers").await?;
    c.role_grant_permission("readers", Permission::read("a").with_prefix()).await?;
    c.user_grant_role("guest", "readers").await?;
    c.auth_enable().await?;
    refused("auth", "nobody", c.get("a", None).await);
    let wrong = ConnectOptions::new().with_user("root", "wrong");
    refused("auth", "wrong", Client::connect([endpoint()], Some(wrong)).await.map(|_| ()));
    let mut guest = Client::connect([endpoint()], Some(ConnectOptions::new().with_user("guest", "word"))).await?;
    println!("auth: read {}", guest.get("a", None).await?.count());
    refused("auth", "write", guest.put("a", "x", None).await);
    let mut root = Client::connect([endpoint()], Some(ConnectOptions::new().with_user("root", "secret"))).await?;
    println!("auth: users {:?} roles {:?}", root.user_list().await?.users(), root.role_list().await?.roles());
    println!("auth: permissions {}", root.role_get("readers").await?.permissions().len());
    root.auth_disable().await?;
    println!("auth: off {}", c.get("a", None).await?.count());
    Ok(())
}

fn broken(feature: &str, done: Done) {
    if let Err(error) = done {
        println!("{feature}: !broken {error}");
    }
}

#[tokio::main]
async fn main() -> Done {
    let c = &mut Client::connect([endpoint()], None).await?;
    broken("kv", kv(c).await);
    broken("txn", txn(c).await);
    broken("lease", lease(c).await);
    broken("watch", watch(c).await);
    broken("lock", lock(c).await);
    broken("election", election(c).await);
    broken("maintenance", maintenance(c).await);
    broken("snapshot", snapshot(c).await);
    broken("cluster", cluster(c).await);
    broken("reconnect", reconnect(c).await);
    broken("auth", auth(c).await);
    Ok(())
}
