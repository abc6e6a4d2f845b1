import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { silentLog } from '../../src/domain/log.js';
import { fitSettings, hasStatistics, storeFirstSettings } from '../../src/setup/programs/postgres-size.js';
import { System } from '../../src/setup/system.js';
import { eventually } from '../support/eventually.js';
import { commandsOf } from '../support/manual.js';
import { BINARIES } from './binaries.js';
import { connect, forever } from './etcd-support.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { RootShell } from './root-shell.js';
import { becomeServerUser } from './server-process.js';

export const needsPackages = 'test/contract/slow-queries.txt';

const root = new RootShell();
becomeServerUser();

const EXPORTER = 'prometheus-postgres-exporter';
const LIBRARIES = 'SHOW shared_preload_libraries';
const size = { memory: 512 * 1_024 ** 2, processors: 2, walDisk: 1_024 ** 3 };

const commandsUnder = (heading: string): readonly string[] => commandsOf('docs/slow-queries.md', heading);

async function pgcm(member: NativeMember, ...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await member.pgcm(...args);
  assert.equal(status, 0, stdout + stderr + member.lastLines());
  return stdout;
}

describe('docs/slow-queries.md, on a cluster with the settings of pgcm init', () => {
  const folder = mkdtempSync('/tmp/pgcm-slow-');
  let cluster: NativeCluster;
  let etcd: ReturnType<typeof connect>;
  let primary: NativeMember, standby: NativeMember;
  before(async () => {
    cluster = await NativeCluster.prepare();
    etcd = connect(cluster.etcd);
    const isInstalled = await hasStatistics(new System(forever), /\d+/.exec(BINARIES)?.[0] ?? '');
    await storeFirstSettings(etcd, { name: 'pg01', size, hasStatistics: isInstalled }, forever);
    primary = await cluster.create();
    standby = cluster.add();
    standby.start();
    await cluster.isComplete();
  });
  after(async () => {
    root.end();
    etcd.close();
    await cluster.remove();
    rmSync(folder, { recursive: true });
  });

  /** Runs a command of the manual as root on the primary. @returns its output */
  async function type(command = ''): Promise<string> {
    const output = join(folder, 'output');
    await root.run(
      `cd /; export PGHOST="$1"; ${command} | tee "$2" >/dev/null; chmod 644 "$2"`,
      primary.folder,
      output,
    );
    return readFileSync(output, 'utf8');
  }

  it('finds a slow query, among none of the regular checks, and shows no password', async () => {
    const [create, list, log = ''] = commandsUnder('Find them');
    await type(create);
    await primary.ask('SELECT pg_sleep(1.5)');
    await primary.ask(`CREATE ROLE shop PASSWORD 'hidden'`);
    assert.match(await type(list), /-\n postgres .* SELECT pg_sleep/);
    const unwanted = `query ~ 'hidden|before_stream|pg_file_settings'`;
    assert.equal(await primary.ask(`SELECT count(*)::int FROM pg_stat_statements WHERE ${unwanted}`), 0);
    await pgcm(primary, ...log.split(' ').slice(1));
  });

  it("Debian's exporter reports on the primary and on a standby", async () => {
    const [role, , configure = ''] = commandsUnder("PostgreSQL's metrics in Prometheus");
    await type(role);
    await eventually(async () => (await standby.ask(`SELECT to_regrole('prometheus') IS NOT NULL`)) === true);
    // What the package's unit does, with this member's socket and address.
    const unit = readFileSync(`/lib/systemd/system/${EXPORTER}.service`, 'utf8');
    assert.match(unit, new RegExp(`^User=prometheus\nEnvironmentFile=/etc/default/${EXPORTER}$`, 'm'));
    for (const member of [primary, standby]) {
      chmodSync(member.folder, 0o755);
      const [defaults, address] = [join(folder, member.name), `${member.address}:9187`];
      await root.run(
        `cp /etc/default/${EXPORTER} "$1"
        ${configure.replace('/run/postgresql', member.folder).replace(/\S+$/, '"$1"')}
        set -a; . "$1"
        setpriv --reuid prometheus --regid prometheus --clear-groups timeout 120 ${EXPORTER} --web.listen-address "$2" >"$1.log" 2>&1 &
        echo $! >"$1.pid"`,
        defaults,
        address,
      );
      try {
        const scrape = async (): Promise<string> => (await fetch(`http://${address}/metrics`)).text();
        await eventually(() => scrape().then(Boolean, () => false), { limit: 30_000, every: 100 });
        const metrics = await scrape();
        const log = readFileSync(`${defaults}.log`, 'utf8');
        for (const line of [/^pg_up 1$/m, /^pg_stat_database_xact_commit/m, /^pg_locks_count/m])
          assert.ok(line.test(metrics), `${String(line)}: ${log}`);
        if (member === primary) assert.ok(/^pg_exporter_last_scrape_error 0$/m.test(metrics), log);
        assert.doesNotMatch(log, /Error running query(?!.*pg_replication_slots pq: recovery is in progress)/);
      } finally {
        await root.run('kill "$(cat "$1.pid")"', defaults);
      }
    }
  });

  it('another library does not drop it', async () => {
    const said = await pgcm(primary, 'config', 'set', 'shared_preload_libraries=auto_explain');
    assert.match(said, /stays in the list[^]*-> auto_explain,pg_stat_statements/);
  });

  it('a new cluster from the backups has it, and keeps it too', async (test) => {
    const kit = join(folder, 'kit.json');
    await pgcm(primary, 'backup', 'setup', join(folder, 'repository'), '--verify-every', '0');
    await pgcm(primary, 'backup', 'now');
    writeFileSync(kit, await pgcm(primary, 'backup', 'kit'));
    await pgcm(primary, 'backup', 'off');
    const fresh = await NativeCluster.prepare();
    test.after(() => fresh.remove());
    const first = fresh.add();
    await pgcm(first, 'create', '--from-backup', kit, '--force');
    first.start();
    await fresh.isComplete();
    assert.match(String(await first.ask(LIBRARIES)), /pg_stat_statements/);
    assert.equal(await first.ask('SELECT count(*) >= 0 FROM pg_stat_statements'), true);
    assert.match(await pgcm(first, 'config', 'set', 'shared_preload_libraries=plpgsql'), /stays in the list/);
  });

  it('a host without the library joins once the advice is followed', async () => {
    const joins = () => fitSettings(etcd, { name: 'pg03', size, hasStatistics: false }, silentLog, forever);
    await assert.rejects(
      joins(),
      /pg03 lacks.* run pgcm config unset pg_stat_statements.track_utility, and then set/,
    );
    await pgcm(primary, 'config', 'unset', 'pg_stat_statements.track_utility');
    await pgcm(primary, 'config', 'set', 'shared_preload_libraries=auto_explain');
    assert.equal(await joins(), '');
  });
});
