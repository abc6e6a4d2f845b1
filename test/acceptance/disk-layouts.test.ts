import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { shareFolder } from '../../playground/shared-folder.js';
import { eventually } from '../support/eventually.js';
import { forAll, type Draw } from '../support/property.js';
import { Cluster } from './cluster.js';

/** Shell commands that rearrange the stopped data in $DATA. `disk` moves a folder to a new file system. */
const LAYOUTS = {
  'pg_wal as a link': 'mv $DATA/pg_wal /srv/wal; disk /srv/wal; ln -s /srv/wal $DATA/pg_wal',
  'a disk on pg_wal': 'disk $DATA/pg_wal',
  'a disk on the data directory': 'disk $DATA; chown postgres $DATA/lost+found',
};

const DISK = `disk() { mkdir -p $1; mv $1 $1.before; mkdir $1; mount -t tmpfs -o size=3G disk $1; cp -a $1.before/. $1
  rm -r $1.before; chown postgres: $1; chmod 700 $1; mkdir -m 700 $1/lost+found; }`;

const CHECKSUMS = `SELECT string_agg(tablename || ' ' || md5(query_to_xml(format('TABLE %I ORDER BY 1', tablename), true, false, '')::text), ', ' ORDER BY tablename)
  FROM pg_tables WHERE schemaname = 'public'`;

const COMMANDS = ['into', 'verify', 'rebuild', 'rebuild from backup', 'restore', 'rewind'] as const;
const INTERRUPTIONS = [
  'kill the command',
  'kill pgcm',
  'kill pgcm and its programs',
  'cancel',
  'switch over',
] as const;

class Site {
  readonly story: string[] = [];
  #data = '';
  #layouts: string[] = [];
  #round = 0;

  constructor(
    readonly cluster: Cluster,
    readonly draw: Draw,
  ) {}

  shell(host: string, script: string): Promise<string> {
    return this.cluster.output(host, 'sh', '-ec', `cd /; DATA=${this.#data}; ${DISK}; ${script}`);
  }

  everywhere(script: string): Promise<string[]> {
    return Promise.all(this.cluster.nodes.map((node) => this.shell(node, script)));
  }

  sql(host: string, ...statements: string[]): Promise<string> {
    return this.cluster.output(
      host,
      'psql',
      '-XAtq',
      '-v',
      'ON_ERROR_STOP=1',
      '-U',
      'postgres',
      ...statements.flatMap((one) => ['-c', one]),
    );
  }

  /** @returns the exit status, and the output */
  async pgcm(host: string, ...words: string[]): Promise<[number | null, string]> {
    const command = ['sh', '-c', 'echo $$ >/tmp/$1.pid; exec pgcm "$@"', 'sh', ...words];
    const { status, stdout, stderr } = await this.cluster.playground.exec(host, command, {
      timeoutMs: 300_000,
    });
    const said = (stdout + stderr).replace(/^(\{|.*: \d+ (% \(|s so far)).*\n/gm, '');
    if (words[0] !== 'status') this.story.push(`${host}: pgcm ${words.join(' ')}: ${status}\n${said}`);
    return [status, said];
  }

  async succeeds(host: string, ...words: string[]): Promise<void> {
    assert.equal((await this.pgcm(host, ...words))[0], 0);
  }

  async settle(): Promise<string> {
    let said = '';
    const isCalm = async (): Promise<boolean> => {
      [, said] = await this.pgcm('client01', 'status');
      return !/^Running|is running, for/m.test(said) && said.match(/ (a?sync|potential) /g)?.length === 2;
    };
    await eventually(isCalm, { limit: 180_000, every: 500 }).catch(() => assert.fail(said));
    await this.cluster.heal();
    await this.cluster.untilReplayed();
    return this.cluster.primary();
  }

  async setUp(): Promise<void> {
    const { cluster, draw } = this;
    this.#data = await this.sql('pg01', 'SHOW data_directory');
    await shareFolder(cluster.playground, '/mnt/backups');
    // With so few buffers, each checksum comes from the files.
    const settings = String.raw`archive_mode = on\nshared_buffers = 1MB\nwal_keep_size = 64MB\n`;
    await this.everywhere(
      `chown -R postgres: /etc/postgresql; printf '${settings}' | tee -a /etc/postgresql/*/main/postgresql.conf; sync`,
    );
    await Promise.all(cluster.nodes.map((node) => cluster.playground.kill(node)));
    await Promise.all(cluster.nodes.map((node) => cluster.playground.start(node)));
    await this.settle();
    await Promise.all(cluster.nodes.map((node) => cluster.service(node, 'stop', 'pgcm-supervise')));
    await this.everywhere(
      'runuser -u postgres -- /usr/lib/postgresql/$(cat $DATA/PG_VERSION)/bin/pg_ctl stop -D $DATA',
    );
    for (const [at, [name, script]] of draw.shuffled(Object.entries(LAYOUTS)).entries()) {
      this.story.push(`pg0${at + 1} has ${name}`);
      await this.shell(`pg0${at + 1}`, `${script}; disk /srv/space0`);
    }
    // pg_rewind runs only if it can read every folder.
    if (draw.bool()) await this.everywhere('find /srv $DATA/ -name lost+found -exec chown postgres {} +');
    await Promise.all(cluster.nodes.map((node) => cluster.service(node, 'start', 'pgcm-supervise')));
    const primary = await this.settle();
    await this.sql(primary, `CREATE TABLE plain AS SELECT i, md5(i::text) FROM generate_series(1, 30000) i`);
    await this.#addTablespace(primary);
    await this.succeeds(primary, 'backup', 'setup', '/mnt/backups', '--verify-every', '0');
    await this.succeeds(primary, 'backup', 'now');
    this.#layouts = await this.#layoutsNow();
    const [, status] = await this.pgcm('client01', 'status', '--verbose');
    assert.match(status, /^Backups /m);
    assert.doesNotMatch(status, /^Limit .*mount point/m);
  }

  #layoutsNow(): Promise<string[]> {
    return this.everywhere('stat --format %m $DATA/ $DATA/pg_wal/ $(ls -dv $DATA/pg_tblspc/*/ | head -n 1)');
  }

  async #addTablespace(primary: string): Promise<string> {
    const name = `space${this.#round++}`;
    await this.everywhere(`install -d -o postgres -m 700 /srv/${name}`);
    await this.sql(
      primary,
      `CREATE TABLESPACE ${name} LOCATION '/srv/${name}'`,
      `CREATE TABLE ${name} TABLESPACE ${name} AS TABLE plain LIMIT 2000`,
    );
    return name;
  }

  /** Each round has a tablespace that is newer than the last backup, and that changes after the time to restore. */
  async round(command: (typeof COMMANDS)[number], isInterrupted: boolean): Promise<void> {
    const { cluster, draw } = this;
    const primary = await this.settle();
    const table = await this.#addTablespace(primary);
    const earlier = await this.sql(primary, CHECKSUMS);
    const time = await this.sql(primary, 'SELECT clock_timestamp() FROM pg_sleep(1)');
    await this.sql(
      primary,
      ...['plain', 'space0', table].map((name) => `UPDATE ${name} SET md5 = md5(md5) WHERE i % 7 = 0`),
      'CHECKPOINT',
    );
    const present = await this.sql(primary, CHECKSUMS);
    await cluster.untilReplayed();
    const standbys = cluster.nodes.filter((node) => node !== primary);
    const [standby, any] = [draw.one(...standbys), draw.one(...cluster.nodes)];
    const [host, ...words] = {
      into: [any, 'restore', '--to', time, '--into', `/var/tmp/${table}`],
      verify: [standbys.at(-1) ?? '', 'backup', 'verify'],
      rebuild: [standby, 'rebuild', standby],
      'rebuild from backup': [standby, 'rebuild', standby, '--use-backup'],
      restore: [primary, 'restore', '--to', time, '--yes'],
      rewind: [primary],
    }[command] as [string, ...string[]];
    const work = command === 'rewind' ? this.#diverge(primary) : this.pgcm(host, ...words);
    if (isInterrupted)
      await this.#interrupt(
        host,
        words[0] ?? '',
        (draw.int(0, 100) / 100) * (this.#durations.get(command) ?? 0),
      );
    const began = Date.now();
    const [status] = await work;
    if (!isInterrupted) {
      assert.equal(status, 0);
      this.#durations.set(command, Date.now() - began);
    }
    if (command === 'into' && status === 0)
      assert.equal(
        await cluster.output(
          host,
          'psql',
          '-XAt',
          '-h',
          `/var/tmp/${table}`,
          '-U',
          'postgres',
          '-c',
          CHECKSUMS,
        ),
        earlier,
      );
    if (
      command === 'restore' &&
      (status === 0 || (await this.sql(await this.settle(), CHECKSUMS)) !== present)
    ) {
      await this.#allHave(earlier);
      await this.succeeds(host, 'restore', '--undo', '--yes');
      await this.succeeds(host, 'restore', '--discard', '--yes');
    }
    await this.#allHave(present);
  }

  /** How long each command takes without an interruption. */
  readonly #durations = new Map<string, number>();

  /** Lets the primary crash with WAL that no standby has. */
  async #diverge(primary: string): Promise<[number, string]> {
    const senders = (await this.sql(primary, 'SELECT pid FROM pg_stat_replication')).replaceAll('\n', ' ');
    const write = `psql -U postgres -c 'BEGIN; DELETE FROM space0; ROLLBACK' -c CHECKPOINT`;
    await this.shell(
      primary,
      `kill -STOP ${senders}; ${write}; kill -KILL $(head -n 1 $DATA/postmaster.pid) ${senders}`,
    );
    this.story.push(`${primary} has crashed`);
    return [0, await this.settle()];
  }

  async #interrupt(host: string, word: string, after: number): Promise<void> {
    const how = this.draw.one(...INTERRUPTIONS);
    const signal = this.draw.one('INT', 'KILL');
    await delay(after);
    this.story.push(`${host}, after ${Math.round(after)} ms: ${how}`);
    const supervise = 'kill -KILL $(cat /run/node/services/pgcm-supervise/pid)';
    const id = how === 'cancel' && /pgcm operations (\w+)/.exec((await this.pgcm(host, 'status'))[1])?.[1];
    if (id) await this.pgcm(host, 'cancel', id);
    // Only an operation can be cancelled.
    else if (how === 'cancel' || how === 'switch over') await this.pgcm(host, 'failover');
    else if (how === 'kill the command')
      await this.shell(host, `kill -${signal} $(cat /tmp/${word}.pid) || true`);
    else if (how === 'kill pgcm') await this.shell(host, supervise);
    // Each host has its own process namespace.
    else
      await this.shell(
        host,
        `${supervise}; kill -KILL $(ps -o pid= -C pgbackrest,pg_basebackup,pg_rewind,bwrap) || true`,
      );
  }

  async #allHave(checksums: string): Promise<void> {
    await this.settle();
    for (const node of this.cluster.nodes) assert.equal(await this.sql(node, CHECKSUMS), checksums, node);
    assert.deepEqual(await this.#layoutsNow(), this.#layouts);
  }
}

it('no command, however it is interrupted, changes a live table or the layout of the disks', () =>
  forAll(1, async (draw) => {
    const site = new Site(await Cluster.up('t-layouts'), draw);
    try {
      await site.setUp();
      for (const isInterrupted of [false, true, true])
        for (const command of draw.shuffled(COMMANDS)) await site.round(command, isInterrupted);
      await site.succeeds('pg01', 'backup', 'verify');
    } catch (error) {
      const logs = await site.everywhere(
        'tail -n 25 /var/log/node/pgcm-supervise.log /var/log/postgresql/*-main.log | cut -c 1-500',
      );
      process.stderr.write([...site.story.slice(0, 3), ...site.story.slice(-8), ...logs].join('\n'));
      throw error;
    } finally {
      await site.cluster.down();
    }
  }));
