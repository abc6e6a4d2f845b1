import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { formerPatroni } from '../../src/managers/patroni/former.js';
import { translate, withoutPatroniLines, type PatroniFacts } from '../../src/managers/patroni/translation.js';

type Section = Record<string, unknown>;

function clusterWith(change: {
  shared?: Section;
  local?: Section;
  postgresql?: Section;
  second?: Section;
  name?: string;
  isSwitching?: boolean;
}) {
  const member = (name: string, last: number, more: Section = {}): PatroniFacts['members'][number] => ({
    name,
    data: { conn_url: `postgres://10.0.0.${last}:5432/postgres`, state: 'running', ...more },
  });
  const authentication = { superuser: { username: 'postgres', password: 'hidden' } };
  return translate({
    local: {
      scope: 'shop',
      name: 'pg-1',
      etcd3: { hosts: 'etcd1', password: 'hidden' },
      restapi: { listen: '0.0.0.0:8008' },
      postgresql: {
        data_dir: '/data',
        bin_dir: '/usr/lib/postgresql/17/bin',
        authentication,
        ...change.postgresql,
      },
      ...change.local,
    },
    shared: { ttl: 30, postgresql: { use_slots: true, parameters: null }, ...change.shared },
    system: '7',
    leader: 'pg-1',
    isSwitching: change.isSwitching ?? false,
    members: [member('pg-1', 1), member(change.name ?? 'pg-2', 2, change.second)],
  });
}

describe("Patroni's configuration in pgcm's terms", () => {
  it('has no obstacle in a plain cluster, and warns of slower commits and of the REST API', () => {
    const { obstacles, translations, losses, ...cluster } = clusterWith({});
    assert.deepEqual(obstacles, []);
    assert.match(translations.join('\n'), /asynchronous now.*takes that much longer/);
    assert.deepEqual(
      losses.map((one) => one.split(/[,:]/)[0]),
      ['restapi'],
    );
    assert.deepEqual(
      [cluster.configFile, cluster.members[1]],
      ['/data/postgresql.conf', { name: 'pg-2', host: '10.0.0.2', priority: 50, readers: true }],
    );
  });

  it('translates the synchronous modes', () => {
    const modeOf = (shared: Section) => [
      clusterWith({ shared }).syncStandbys,
      clusterWith({ shared }).isStrict,
    ];
    assert.deepEqual(
      modeOf({ synchronous_mode: 'quorum', synchronous_node_count: '2', synchronous_mode_strict: 'on' }),
      [2, true],
    );
    assert.deepEqual(modeOf({ synchronous_mode: true, synchronous_node_count: 0 }), [1, false]);
    // Patroni ignores the other two without the first.
    assert.deepEqual(
      modeOf({ synchronous_mode: 'off', synchronous_node_count: 2, synchronous_mode_strict: true }),
      [1, false],
    );
  });

  it('translates the tags', () => {
    const of = (tags: Section) => clusterWith({ second: { tags } }).members[1];
    const cases = [
      { nofailover: true },
      { nosync: true },
      { failover_priority: 0 },
      { failover_priority: 1 },
      { failover_priority: '3' },
      { failover_priority: 999 },
    ];
    assert.deepEqual(
      cases.map((tags) => of(tags)?.priority),
      [0, 0, 0, 50, 52, 100],
    );
    assert.deepEqual(
      [of({ noloadbalance: true })?.readers, of({ noloadbalance: false })?.readers],
      [false, true],
    );
  });

  it("takes the standbys' settings from the file before those of the DCS", () => {
    const shared = {
      postgresql: { recovery_conf: { restore_command: 'shared', recovery_target_time: 'then' } },
    };
    assert.deepEqual(clusterWith({ shared }).standbySettings, { restore_command: 'shared' });
    const postgresql = { recovery_conf: { recovery_min_apply_delay: 5 } };
    assert.deepEqual(clusterWith({ shared, postgresql }).standbySettings, { recovery_min_apply_delay: '5' });
  });

  it('lists all that has no equivalent, also what it has never heard of, but no value', () => {
    const { losses } = clusterWith({
      shared: { slots: { feed: { type: 'logical' } }, constructor: 'hidden', unused: null },
      local: { watchdog: { mode: 'required' } },
      postgresql: {
        callbacks: { on_start: 'hidden' },
        create_replica_methods: ['wal_g'],
        wal_g: { command: 'hidden' },
      },
      second: { tags: { replicatefrom: 'pg-3', 'site\n': 'hidden', clonefrom: false } },
    });
    assert.deepEqual(
      losses.slice(1).map((one) => one.replace(/:.*/, '').replace(/site.* of/, 'site of')),
      [
        'slots',
        'constructor',
        'watchdog',
        'postgresql.callbacks',
        'postgresql.create_replica_methods',
        'the tag replicatefrom of pg-2',
        'the tag site of pg-2',
      ],
    );
    assert.doesNotMatch(losses.join(' '), /hidden|\n/);
    assert.equal(clusterWith({ local: { watchdog: { mode: false } } }).losses.length, 1);
  });

  for (const [change, obstacle] of [
    [{ shared: { standby_cluster: { host: 'far' } } }, /standby cluster/],
    [{ local: { citus: { group: 0 } } }, /Citus/],
    [{ isSwitching: true }, /switchover is under way/],
    [{ second: { state: 'stopped' } }, /does not run on pg-2/],
    [{ second: { pending_restart: true } }, /restart is pending or scheduled on pg-2/],
    [{ second: { conn_url: 'postgres://10.0.0.2:5433/postgres' } }, /different ports/],
    [{ name: 'pg_1' }, /cannot use the names pg-1, pg_1/],
    [{ name: 'pg 2' }, /cannot use the names pg 2/],
    [{ postgresql: { bin_dir: '/opt/pg/bin' } }, /bin_dir is \/opt\/pg\/bin/],
    [{ postgresql: { authentication: { superuser: { username: 'admin' } } } }, /superuser is admin/],
  ] as const) {
    it(`refuses: ${obstacle.source}`, () => {
      const { obstacles } = clusterWith(change);
      assert.equal(obstacles.length, 1);
      assert.match(obstacles[0] ?? '', obstacle);
    });
  }

  it('takes only its header and its settings for replication out of postgresql.conf', () => {
    const kept = "include 'postgresql.base.conf'\n\nwork_mem = '8MB'\n";
    const text = `# Do not edit this file manually!\n# It will be overwritten by Patroni!\n${kept}synchronous_standby_names = '*'\n# recovery.conf\nprimary_conninfo = 'host=a'\nprimary_slot_name = 'b'\nrestore_command = 'c'\n`;
    assert.equal(withoutPatroniLines(text), `${kept}restore_command = 'c'\n`);
  });
});

describe('how Patroni was started', () => {
  const launchOf = (...words: readonly string[]) =>
    formerPatroni.launchOf({
      pid: 9,
      isParent: false,
      folder: '/etc',
      words,
      environment: new Map([
        ['PATRONI_SCOPE', 'shop'],
        ['HOME', '/'],
      ]),
    });

  it('keeps the interpreter, the file and its own variables', () => {
    assert.deepEqual(launchOf('/opt/venv/bin/python3.11', '/opt/venv/bin/patroni', 'patroni.yml'), {
      program: '/opt/venv/bin/python3.11',
      configFile: '/etc/patroni.yml',
      folder: '/etc',
      environment: { PATRONI_SCOPE: 'shop' },
    });
  });

  it('refuses a folder of files, and no file at all', () => {
    assert.throws(() => launchOf('python3', 'patroni', '/etc/patroni'), /not started as "patroni FILE.yml"/);
    assert.throws(() => launchOf('python3', 'patroni'), /not started as/);
  });
});
