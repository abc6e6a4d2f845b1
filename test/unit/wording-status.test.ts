import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import type { JournalEntry } from '../../src/domain/operations/operation.js';
import { type ClusterStatus, type StatusSources as Sources } from '../../src/checks/status.js';
import { proxyOf } from '../fakes/proxies.js';
import type { HostReport } from '../../src/domain/operations/upkeep.js';
import { addressOf, look, never, nodes, proxies, statusText, resetCluster } from '../fakes/status-cluster.js';

describe('the words and the advice of pgcm status', () => {
  beforeEach(resetCluster);

  it('says how to start a PgBouncer that is stopped', async () => {
    proxies.put(
      proxyOf('app01', {
        error: 'connect ENOENT; check that this PgBouncer runs, and more',
        errorCode: 'bouncer-gone',
      }),
    );
    assert.match(statusText(await look()), /Next: .*app01.*systemctl start pgbouncer/);
  });

  describe("etcd's majority", () => {
    const report = { name: 'pg01', state: 'primary', streams: false, record: 1, position: 0n, doing: 'wait' };
    const reports = [{ ...report, primaryOf: 1, asks: 0, answers: 0 }];
    const coordination = {
      read: () => Promise.resolve({ members: [], moves: [], maintenance: false, reports }),
    };
    /** A name that begins with `!` does not answer. */
    const lookWith = (voters: readonly string[] | undefined, more: Partial<Sources> = { coordination }) => {
      const found = voters?.map((name) => ({
        ...{ name: name.replace('!', ''), works: !name.startsWith('!') },
        hosts: [addressOf(name)],
      }));
      return look(never, { ...more, etcdMembers: { voters: () => Promise.resolve(found) } });
    };

    it('blames the host, and not etcd, if pgcm is silent there too', async () => {
      const wrong = async (...voters: string[]): Promise<string> => String((await lookWith(voters)).wrong);
      nodes['pg03'] = new PgcmError('unavailable', 'no connection');
      const lost = await wrong('pg01', 'pg02', '!pg03');
      assert.match(lost, /^pg03: this host .* does not answer.*no failover/);
      assert.doesNotMatch(lost, /repair-etcd/);
      assert.match(await wrong('pg01', '!pg02', 'pg03'), /^pg02: this member of etcd.*repair-etcd/);
      assert.match(await wrong('pg01', '!pg02', '!pg03'), /pg03: this host.*pgcm recover/);
    });
  });
});

describe('certificates and updates', () => {
  beforeEach(resetCluster);

  const [soon, later] = ['2026-01-10T00:00:00Z', '2030-01-01T00:00:00Z'];
  const host = (name: string, parts: Partial<HostReport>): HostReport => ({
    name,
    certificates: [],
    old: [],
    stage: '',
    problem: '',
    keys: [],
    ...parts,
  });
  const withHosts = (...all: HostReport[]): Promise<ClusterStatus> =>
    look(never, { hosts: { list: () => Promise.resolve(all) } });

  it('each certificate that ends soon is a problem, and the CA is named once', async () => {
    const ca = { kind: 'ca', expires: soon } as const;
    const { wrong } = await withHosts(
      host('pg01', {
        certificates: [ca, { kind: 'server', expires: soon }, { kind: 'host', expires: later }],
      }),
      host('witness', { certificates: [ca, { kind: 'host', expires: soon }] }),
    );
    assert.deepEqual(
      wrong.map((line) => line.replace(/ expires on 2026-01-10 .*/, '')),
      ['the certificate of the CA', "PostgreSQL's own certificate on pg01", 'the certificate of witness'],
    );
  });

  it('what a proxy really uses counts more than the last report of its host', async () => {
    proxies.put({ ...proxyOf('app01'), certificateExpires: soon });
    const { wrong } = await withHosts(host('app01', { certificates: [{ kind: 'host', expires: later }] }));
    assert.match(wrong.join(), /^the certificate of app01 expires on 2026-01-10/);
  });

  it('a host that is off runs no old code', async () => {
    nodes['pg03'] = new PgcmError('unavailable', 'no connection');
    const { notes } = await withHosts(...['pg02', 'pg03'].map((name) => host(name, { old: ['pgbouncer'] })));
    assert.match(notes.join('\n'), /^pg02: these services still run/m);
  });

  it('each bad or untested version is one note', async () => {
    const status = await withHosts(
      host('a', { versions: { pgbouncer: '1.25.2', etcd: '3.5.37' } }),
      host('b', { versions: { pgbouncer: '1.25.2', etcd: '9.0.1' } }),
      host('c', {}),
    );
    assert.equal(status.verdict.level, 'well');
    assert.match(
      status.notes.join('\n'),
      /^a, b: PgBouncer 1\.25\.2 can lock .*\nb: pgcm is not tested with etcd 9\.0\.1/m,
    );
  });

  it('old code is a note, with what its restart means for clients', async () => {
    const status = await withHosts(
      host('a', { old: ['pgbouncer'] }),
      host('b', { old: ['pgbouncer'] }),
      host('c', { old: ['pgcm-etcd'] }),
    );
    assert.equal(status.verdict.level, 'well');
    assert.match(
      status.notes.join('\n'),
      /^a, b: .*: pgbouncer .*reconnect once\)\nc: .*: pgcm-etcd \(run: pgcm restart --pending\)$/m,
    );
  });
});

describe('hosts that were only paused', () => {
  beforeEach(resetCluster);

  const now = new Date('2026-01-02T00:10:00Z');

  function paused(member: string, minutesAgo: number, span: number): readonly JournalEntry[] {
    const entry = (kind: string, after: number, text: string): JournalEntry => {
      const at = new Date(now.getTime() - minutesAgo * 60_000 + after).toISOString();
      return {
        id: kind + at,
        at,
        kind,
        text,
        by: '',
        primaries: { from: member, to: 'pg03' },
      } as JournalEntry;
    };
    return [
      entry('needless-failover', span, `PostgreSQL on ${member} kept running while pg03 replaced it.`),
      entry('failover', 0, `pg03 has replaced ${member}: its host is silent`),
    ];
  }
  const last = paused('pg01', 5, 3_000);
  const several = [...last, ...paused('pg02', 20, 8_000), ...paused('pg01', 60, 1_500)];

  it('get a note with the pauses, and with a limit above the longest', async () => {
    const status = await look(never, { entries: Promise.resolve(several) });
    assert.match(
      status.notes.join(),
      /3 failovers .* 3.0 s on pg01, 8.0 s on pg02, 1.5 s on pg01 .*pgcm config set silence-timeout=10s/,
    );
    assert.equal(status.verdict.level, 'well');
  });
});
