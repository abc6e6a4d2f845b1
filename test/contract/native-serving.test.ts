import assert from 'node:assert/strict';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { eventually, stays } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { NativeMember } from './native-member.js';
import { Writer } from './native-writer.js';
import { clientOf } from './postgres-client.js';
import { RootShell } from './root-shell.js';
import { becomeServerUser } from './server-process.js';

const root = new RootShell();

becomeServerUser();

const HANG = 4_000;

/** A commit that waits for the synchronous standby, and needs no room on the disk. */
const COMMIT = `SELECT pg_logical_emit_message(true, 'test', 'commit')`;

describe('a primary that runs, but cannot serve', () => {
  let cluster: NativeCluster;
  let primary: NativeMember;

  before(async () => {
    cluster = await NativeCluster.prepare();
    const settings = { 'hang-timeout': `${HANG}ms` };
    for (const name of ['pg01', 'pg02', 'pg03'])
      cluster.addAs((place) => new NativeMember({ ...place, settings }), name);
    const first = cluster.member('pg01');
    const { status, stderr } = await first.pgcm('create');
    assert.equal(status, 0, stderr);
    await root.mount(first.data, '200M');
    await root.run('rmdir "$1/lost+found"', first.data);
    for (const member of cluster.members) member.start();
    await root.run(
      `nft add table inet wall; nft add chain inet wall in '{ type filter hook input priority 0; }'`,
    );
  });
  beforeEach(async () => {
    await cluster.isComplete();
    primary = await cluster.primary();
    const { timeline } = (await cluster.record()) ?? assert.fail();
    for (const member of cluster.others(primary)) {
      const getsIn = async (): Promise<boolean> => {
        const { admission } = (await cluster.report(member)) ?? {};
        return admission?.timeline === timeline && admission.refusal === undefined;
      };
      await eventually(getsIn, { limit: 20_000, what: `${member.name} gets in` });
    }
  });
  afterEach(() => root.run('nft flush chain inet wall in'));
  after(async () => {
    for (const member of cluster.members) await member.crash();
    await root.unmountAll().finally(() => root.end());
    await cluster.remove();
  });

  const block = (rule: string): Promise<void> => root.run(`nft add rule inet wall in ${rule}`);
  const entitled = async (): Promise<readonly string[]> =>
    [...((await cluster.record())?.entitled.keys() ?? [])].filter((name) => name !== primary.name);
  const reports = (pattern: RegExp): Promise<void> =>
    eventually(async () => pattern.test((await cluster.report(primary))?.unserved?.text ?? ''), {
      limit: 30_000,
      what: `the primary reports ${String(pattern)}`,
    });
  const keepsRole = (): Promise<void> =>
    stays(async () => ((await cluster.report(primary))?.primaryOf ?? 0) > 0, 2 * HANG);

  async function isReplacedAfter(fault: () => Promise<unknown>, reason: RegExp): Promise<void> {
    const writer = await Writer.start(primary, () => cluster.members, 20);
    const since = primary.log.length;
    try {
      await writer.writes();
      await fault();
      const successor = await cluster.primary(primary);
      await primary.logs(reason, since);
      await writer.writes();
      await writer.lostNothing(successor);
    } finally {
      await writer.stop();
    }
  }

  it('keeps committing on a full disk when its synchronous standby is lost', async () => {
    const filler = join(primary.data, 'filler');
    await root.run('cat /dev/zero >"$1" 2>/dev/null || true', filler);
    await assert.rejects(primary.ask(`ALTER SYSTEM SET work_mem = '5MB'`), /No space left/);
    const lost = cluster.member((await entitled())[0] ?? '');
    const other = cluster.others(primary).find((one) => one !== lost) ?? assert.fail();
    await lost.crash();
    await primary.ask(COMMIT);
    assert.deepEqual(await entitled(), [other.name]);
    await other.crash();
    await primary.ask(COMMIT);
    assert.deepEqual(await entitled(), []);
    await root.run('rm "$1"; mount -o remount,size=1G "$2"', filler, primary.data);
    for (const member of [lost, other]) member.start();
    await cluster.isComplete();
    assert.equal(await cluster.primary(), primary);
  });

  it('is replaced if a firewall drops all packets for its PostgreSQL, and then follows its successor', async () => {
    await isReplacedAfter(
      () => block(`ip daddr ${primary.address} tcp dport 5432 drop`),
      /accepts no connection/,
    );
    await eventually(() => primary.streams(), { limit: 60_000 });
    primary = await cluster.primary();
    await keepsRole();
  });

  for (const [direction, match] of [
    ['to', 'daddr ADDRESS tcp dport'],
    ['from', 'saddr ADDRESS tcp sport'],
  ] as const) {
    it(`is replaced if the network loses large packets ${direction} it`, () =>
      isReplacedAfter(
        () => block(`ip ${match.replace('ADDRESS', primary.address)} 5432 ip length gt 1400 drop`),
        /loses large packets/,
      ));
  }

  it('keeps its role, and goes on committing, if the firewalls of all members are closed', async () => {
    await block('tcp dport 5432 reject with tcp reset');
    await primary.ask(COMMIT);
    await reports(/no other member can open a connection .* It stays the primary/);
    await keepsRole();
  });

  it('is replaced if a firewall rejects only new connections, but not in maintenance mode', async () => {
    assert.equal((await primary.pgcm('maintenance', 'on')).status, 0);
    await block(`ip daddr ${primary.address} tcp dport 5432 'tcp flags & (syn | ack) == syn' reject`);
    await reports(/because maintenance mode is on/);
    await keepsRole();
    await isReplacedAfter(() => primary.pgcm('maintenance', 'off'), /this primary cannot serve/);
  });

  it('keeps its role if only the members are shut out, because a proxy can log in again', async () => {
    await primary.ask(`CREATE ROLE probe LOGIN PASSWORD 'probe'`);
    const logIn = async (): Promise<Client> => {
      const socket = new Socket();
      const connect = socket.connect.bind(socket);
      const target = { host: primary.address, port: 5432 };
      socket.connect = () => connect({ ...target, localAddress: cluster.addressOf(8) });
      const login = { user: 'probe', password: 'probe', application_name: 'pgcm' };
      const client = clientOf({ ...target, ...login, stream: () => socket });
      await client.connect();
      return client;
    };
    const first = await logIn();
    const second = new Promise((resolve) => first.once('end', resolve)).then(logIn);
    await block(
      `ip saddr != ${cluster.addressOf(8)} ip daddr ${primary.address} tcp dport 5432 'tcp flags & (syn | ack) == syn' drop`,
    );
    await reports(/because clients on other hosts still log in/);
    await keepsRole();
    await (await second).end();
  });

  it('is replaced if its pg_hba.conf shuts everybody out', async () => {
    const file = join(primary.data, 'pg_hba.conf');
    const rules = readFileSync(file, 'utf8');
    await isReplacedAfter(() => {
      writeFileSync(file, `host all,replication all all reject\n${rules}`);
      return primary.ask('SELECT pg_reload_conf()');
    }, /pg_hba\.conf rejects/);
    await eventually(() => primary.streams(), { limit: 60_000 });
    writeFileSync(file, rules);
    await primary.ask('SELECT pg_reload_conf()');
  });

  it('is replaced if it cannot write its settings, while commits wait for one of two synchronous standbys', async () => {
    primary.configure('sync-standbys = 2');
    await primary.stop();
    primary.start();
    await eventually(async () => (await entitled()).length === 2, { limit: 30_000 });
    try {
      await isReplacedAfter(() => {
        chmodSync(join(primary.data, 'postgresql.auto.conf'), 0o400);
        chmodSync(primary.data, 0o500);
        return (cluster.others(primary)[0] ?? assert.fail()).crash();
      }, /cannot change the synchronous standbys/);
    } finally {
      chmodSync(primary.data, 0o700);
    }
  });
});
