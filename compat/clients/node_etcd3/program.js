// Tests the entire API of etcd3 for Node.js. Prints one "feature: text" line per observation.
'use strict';
const { Etcd3 } = require('etcd3');
const readline = require('readline');

const endpoint = `http://${process.env.COMPAT_ENDPOINT}`;
const answers = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const pause = seconds => new Promise(resolve => setTimeout(resolve, seconds * 1000));
let feature = '';

function say(...values) {
  const text = values.map(value => (typeof value === 'string' ? value : JSON.stringify(plain(value)))).join(' ');
  console.log(`${feature}: ${text.replace(/\b7[0-9]{17,18}\b/g, 'LEASE')}`);
}

function plain(value) {
  if (Buffer.isBuffer(value)) return value.toString();
  if (Array.isArray(value)) return value.map(plain);
  if (value && typeof value === 'object') {
    return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, plain(part)]));
  }
  return value === undefined ? null : value;
}

async function refused(what, call) {
  try {
    say(what, 'gave', await call());
  } catch (error) {
    say(what, 'refused:', error.constructor.name, error.message.split('\n')[0]);
  }
}

// retry waits until the library's circuit breaker lets calls through again.
async function retry(call) {
  for (let tries = 0; ; tries++) {
    try {
      return await call();
    } catch (error) {
      if (tries > 100) throw error;
      await pause(0.25);
    }
  }
}

async function restart() {
  console.log('!restart');
  await answers.next();
}

const client = further => new Etcd3({ hosts: endpoint, ...further });

const parts = {
  async kv(c) {
    const put = await c.put('a').value('1').exec();
    say('put', put.header);
    say('previous', (await c.put('a').value('2').getPrevious()).value);
    for (const name of ['p/1', 'p/2', 'p/3', 'q']) await c.put(name).value(name.toUpperCase());
    say('get', await c.get('a').string(), await c.get('missing').string(), await c.get('a').number());
    say('json', await c.put('j').value(JSON.stringify({ x: 1 })).then(() => c.get('j').json()));
    say('prefix', await c.getAll().prefix('p/').sort('Key', 'Descend').strings());
    say('keys', await c.getAll().prefix('p/').limit(2).keys(), await c.getAll().prefix('p/').count());
    say('revision', await c.getAll().prefix('p/').revision(5).strings());
    say('raw', await c.get('a').exec());
    say('exists', await c.get('a').exists(), await c.get('missing').exists());
    say('delete', await c.delete().key('q').exec(), await c.delete().prefix('p/').getPrevious());
    await refused('empty', () => c.put('').value('x').exec());
    await refused('large', () => c.put('large').value('x'.repeat(1600000)).exec());
    await refused('future', () => c.get('a').revision(1000).string());
  },
  async txn(c) {
    await c.put('t').value('1');
    for (const value of ['1', '9']) {
      say(await c.if('t', 'Value', '==', value).and('t', 'Version', '>', 0)
        .then(c.put('t').value('2'), c.get('t')).else(c.get('t')).commit());
    }
    await refused('twice', () => c.if('t', 'Version', '>', 0).then(c.put('d').value('1'), c.put('d').value('2')).commit());
  },
  async lease(c) {
    const lease = c.lease(100, { autoKeepAlive: false });
    await lease.put('leased').value('1');
    await lease.keepaliveOnce();
    say('leases', (await c.leaseClient.leaseLeases()).leases.length);
    const id = await lease.grant();
    const info = await c.leaseClient.leaseTimeToLive({ ID: id, keys: true });
    say('info', info.grantedTTL, Number(info.TTL) >= 80, info.keys);
    await lease.revoke();
    say('revoked', await c.get('leased').string());
    await refused('again', () => c.leaseClient.leaseRevoke({ ID: id }));
    const short = c.lease(1);
    await short.put('short').value('1');
    await pause(3);
    say('kept alive', await c.get('short').string());
    short.release();
    while (await c.get('short').string()) await pause(0.1);
    say('expired');
  },
  async watch(c) {
    const start = Number((await c.put('w/a').value('1').exec()).header.revision);
    await c.put('w/a').value('2');
    await c.delete().key('w/a');
    await c.put('w/b').value('3');
    const watcher = await c.watch().prefix('w/').startRevision(String(start)).withPreviousKV().create();
    let seen = 0;
    const four = new Promise(resolve => {
      watcher.on('data', answer => {
        for (const event of answer.events) {
          say(event.type, event.kv.key, event.kv.value, event.kv.mod_revision, event.prev_kv && event.prev_kv.value);
          if (++seen === 4) resolve();
        }
      });
    });
    await four;
    await watcher.cancel();
    const live = await c.watch().key('w/live').create();
    const put = new Promise(resolve => live.on('put', kv => resolve(kv.value)));
    await c.put('w/live').value('now');
    say('live', await put);
    await live.cancel();
  },
  async lock(c) {
    const first = await c.lock('mutex').ttl(30).acquire();
    await refused('second', () => c.lock('mutex').acquire());
    await first.release();
    say('do', await c.lock('mutex').do(() => 'inside'));
  },
  async election(c) {
    const one = c.election('chair', 10);
    const two = c.election('chair', 10);
    const elected = campaign => new Promise((resolve, reject) => {
      campaign.on('elected', resolve);
      campaign.on('error', reject);
    });
    const alice = one.campaign('alice');
    await elected(alice);
    say('leader', await one.leader());
    const bob = two.campaign('bob');
    const second = elected(bob);
    const observer = await two.observe();
    say('observed', observer.leader());
    await alice.proclaim('alice again');
    await alice.resign();
    await second;
    say('leader', await one.leader());
    await observer.cancel();
    await bob.resign();
    say('nobody', await one.leader());
  },
  async stm(c) {
    await c.put('stm').value('100');
    const take = () => c.stm({ retries: 20 }).transact(async tx => {
      await tx.put('stm').value(Number(await tx.get('stm')) - 10);
    });
    await Promise.all([take(), take(), take()]);
    say(await c.get('stm').string());
  },
  async namespace(c) {
    const inner = c.namespace('room/');
    await inner.put('a').value('1');
    say(await inner.getAll().strings(), await c.getAll().prefix('room/').strings());
    say(await inner.delete().all());
  },
  async maintenance(c) {
    const status = await c.maintenance.status();
    say(status.version, status.leader, status.raftTerm, Number(status.dbSize) > 0);
    say(await c.maintenance.alarm({ action: 'Get' }));
    say(await c.maintenance.defragment());
    say((await c.maintenance.hash()).hash > 0);
    say((await c.kv.compact({ revision: '3' })).header.revision);
    await refused('compact again', () => c.kv.compact({ revision: '3' }));
    await refused('move leader', () => c.maintenance.moveLeader ? c.maintenance.moveLeader({ targetID: '1' }) : null);
  },
  async snapshot(c) {
    const stream = await c.maintenance.snapshot();
    let size = 0;
    await new Promise((resolve, reject) => {
      stream.on('data', part => { size += part.blob.length; });
      stream.on('end', resolve);
      stream.on('error', reject);
    });
    say(size > 8192, (size - 32) % 4096);
  },
  async cluster(c) {
    say((await c.cluster.memberList({})).members);
    await refused('remove', () => c.cluster.memberRemove({ ID: '4711' }));
  },
  async reconnect(c) {
    await retry(() => c.put('kept').value('1').exec());
    const watcher = await c.watch().key('kept').create();
    const put = new Promise(resolve => watcher.on('put', kv => { if (kv.value.toString() === '2') resolve(kv.value); }));
    await restart();
    say(await retry(() => c.get('kept').string()));
    await retry(() => c.put('kept').value('2').exec());
    say('watch', await put);
    await watcher.cancel();
  },
  async auth(c) {
    await retry(() => c.get('a').string());
    await c.role('root').create();
    const user = await c.user('root').create('secret');
    await user.addRole('root');
    const reader = c.role('readers');
    await reader.create();
    await reader.grant({ permission: 'Read', range: c.range ? c.range({ prefix: 'a' }) : { start: 'a', end: 'b' } });
    const guest = await c.user('guest').create('word');
    await guest.addRole('readers');
    await c.auth.authEnable();
    await refused('nobody', () => c.get('a').string());
    const as = (username, password) => client({ auth: { username, password } });
    const wrong = as('root', 'wrong');
    await refused('wrong', () => wrong.get('a').string());
    wrong.close();
    const low = as('guest', 'word');
    say('read', await low.get('a').string());
    await refused('write', () => low.put('a').value('x').exec());
    low.close();
    const high = as('root', 'secret');
    say('permissions', await high.role('readers').permissions());
    say('roles', (await high.getRoles()).map(role => role.name), (await high.getUsers()).map(one => one.name));
    await high.auth.authDisable();
    high.close();
    say('off', await c.get('a').string());
  },
};

async function main() {
  const c = client();
  for (const [name, part] of Object.entries(parts)) {
    feature = name;
    let timer;
    const late = new Promise((_, reject) => { timer = setTimeout(() => reject(new Error('timed out after 40 s')), 40000); });
    try {
      await Promise.race([part(c), late]);
    } catch (error) {
      say('!broken', error.constructor.name, String(error.message).split('\n')[0]);
    }
    clearTimeout(timer);
  }
  process.exit(0);
}

main();
