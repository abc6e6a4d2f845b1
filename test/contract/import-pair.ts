import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import type { ImportAccess, ImportState } from '../../src/domain/operations/import.js';
import type { ImportStore } from '../../src/domain/operations/import-store.js';
import type { Pauser } from '../../src/domain/operations/upgrade.js';
import { LocalImport } from '../../src/operations/import/local.js';
import { type Flow, ImportServer } from '../../src/operations/import/servers.js';
import { scramHash } from '../../src/util/crypto/scram.js';
import { operationOf } from '../support/operations.js';
import { BINARIES } from './binaries.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

type Side = 'source' | 'cluster';

/** The collector writes the log to a file, where pgcm finds the errors of the replication. */
export const PAIR_SETTINGS = {
  wal_level: 'logical',
  wal_retrieve_retry_interval: '50ms',
  wal_writer_delay: '10ms',
  logging_collector: 'on',
};

/** A dump whose statements and rows are sorted, because their order depends on the history of a database. */
export function sortedDump(
  { host, port }: { host: string; port: number },
  database: string,
  ...flags: string[]
): string[] {
  const args = [
    '-h',
    host,
    '-p',
    String(port),
    '-U',
    'postgres',
    '--no-publications',
    '--no-subscriptions',
    '-N',
    'pgcm_import',
  ];
  return execFileSync(join(BINARIES, 'pg_dump'), [...args, ...flags, database], {
    encoding: 'utf8',
    maxBuffer: 2 ** 28,
  })
    .replace(/^CREATE EVENT TRIGGER pgcm_import [^;]*;/m, '')
    .split('\n')
    .filter((line) => !/^(ALTER EVENT TRIGGER pgcm_import |GRANT .* TO pgcm_import_worker;)/.test(line))
    .filter(
      (line) =>
        !/^(--|$|\\(un)?restrict|CREATE TRIGGER pgcm_import |ALTER TABLE .* ENABLE ALWAYS TRIGGER pgcm_import;)/.test(
          line,
        ),
    )
    .sort();
}

/** The import between two servers, without daemons. The role mover is no superuser, and a member of app. */
export class ImportPair {
  state: ImportState | undefined;
  /** A test may put in the class of another build. */
  Import = LocalImport;
  /** The name of the primary. */
  member = 'pg01';
  databases = ['shop'];
  hashes: ImportAccess['hashes'] = [['app', scramHash('app')]];
  /** Replaces the login without TLS. */
  login: Pick<ImportAccess, 'source' | 'password'> | undefined;
  /** Of the last check with the flag sql. */
  script = '';
  /** Runs when the clients are about to be paused. */
  beforePause: (() => Promise<unknown>) | undefined;

  private constructor(
    readonly source: PostgresServer,
    public cluster: PostgresServer,
  ) {}

  static async start(more: Readonly<Record<string, string>> = {}): Promise<ImportPair> {
    const settings = { ...PAIR_SETTINGS, ...more };
    const pair = new ImportPair(
      ...(await Promise.all([startPostgres({ settings }), startPostgres({ settings })])),
    );
    await pair.ask(
      'source',
      'CREATE ROLE app LOGIN; CREATE ROLE mover LOGIN REPLICATION IN ROLE app, pg_signal_backend',
      'postgres',
    );
    await pair.ask('source', 'CREATE DATABASE shop OWNER app', 'postgres');
    // Only a superuser may subscribe without a password.
    const rules = join(pair.cluster.data, 'pg_hba.conf');
    writeFileSync(rules, `host all pgcm_import all scram-sha-256\n${readFileSync(rules, 'utf8')}`);
    pair.cluster.signal('SIGHUP');
    return pair;
  }

  /** As the superuser. @returns the first value of the last result */
  async ask(side: Side, sql: string, database = 'shop'): Promise<unknown> {
    const client = await this[side].connect(database);
    return [await client.query<unknown[]>({ text: sql, rowMode: 'array' }).finally(() => client.end())]
      .flat()
      .at(-1)?.rows[0]?.[0];
  }

  /** Runs a script on the source, with a commit after each statement. */
  psql(input: string, user = 'app', database = 'shop'): void {
    const place = `host=${this.source.folder} port=${this.source.port} user=${user} dbname=${database}`;
    execFileSync(join(BINARIES, 'psql'), ['-Xq', '-v', 'ON_ERROR_STOP=1', place], {
      input,
      stdio: 'pipe',
      encoding: 'utf8',
    });
  }

  /** From the source to the cluster, as the local superuser of each, until the end of the test. */
  flow(t: TestContext): Flow {
    const serverOf = (side: Side): ImportServer => {
      const { folder: host, port } = this[side];
      const server = new ImportServer(side, {
        login: { host, port, user: 'postgres', password: '' },
        tag: '',
      });
      t.after(() => server.close());
      return server;
    };
    return { database: 'shop', slot: '', from: serverOf('source'), to: serverOf('cluster') };
  }

  assertEqualDumps(...flags: string[]): void {
    const dump = ({ folder, port }: PostgresServer): string[] =>
      sortedDump({ host: folder, port }, 'shop', ...flags);
    assert.deepEqual(dump(this.cluster), dump(this.source));
  }

  /** @returns the result, and then the steps */
  async run(...flags: string[]): Promise<string> {
    let operation = operationOf('import', {
      id: randomUUID(),
      target: 'a',
      flags: [...flags, 'max-pause:60000'],
    });
    const tell: ImportStore['tell'] = (_, change) =>
      Promise.resolve(void (operation = { ...operation, ...change(operation) }));
    await this.#local(tell).carryOut(operation, ['localhost'], new AbortController().signal);
    this.script = operation.script?.join('\n') ?? '';
    return `${operation.phase}: ${operation.failure}\n${operation.steps.join('\n')}`;
  }

  /** What `pgcm status` would report. */
  async trouble(): Promise<string | undefined> {
    const local = this.#local(() => Promise.resolve());
    for (let look = 0; look < 2; look += 1)
      await local.watch(this.state ?? assert.fail(), true, new AbortController().signal);
    return this.state?.trouble;
  }

  #local(tell: ImportStore['tell']): LocalImport {
    const { cluster, databases, hashes } = this;
    const source = {
      host: '127.0.0.1',
      port: this.source.port,
      user: 'mover',
      tls: 'disable',
      authority: '',
    } as const;
    const store: ImportStore = {
      tell,
      read: () => Promise.resolve(this.state),
      change: async (change) => {
        if (change.pausedFor) await this.beforePause?.();
        return { state: (this.state = { ...this.state, ...change } as ImportState), route: 0n };
      },
      access: () =>
        Promise.resolve({
          source,
          password: 'x',
          databases,
          hashes,
          obstacles: [],
          rejected: [],
          ...this.login,
        }),
      forgetAccess: () => Promise.resolve(),
      proxies: () => Promise.resolve([{ importError: '' } as ProxyState]),
    };
    const pauser: Pauser = {
      start: () => undefined,
      stateOf: () => ({
        kind: this.state?.pausedFor ? 'paused' : 'ended',
        problems: [],
        notices: [],
        elapsed: 0,
      }),
    };
    const options = {
      member: this.member,
      dataDirectory: cluster.data,
      stateDirectory: cluster.folder,
      logFile: join(cluster.folder, 'postgresql.log'),
      binDir: BINARIES,
      local: { socketDir: cluster.folder, port: cluster.port, user: 'postgres', password: '' },
    };
    return new this.Import(options as ServerOptions, store, () => pauser);
  }

  async stop(): Promise<void> {
    await Promise.all([this.source.stop(), this.cluster.stop()]);
  }
}

/** A statement that repeats an update until its session is ended. */
export const stirring = (update: string): string =>
  `DO $$ BEGIN LOOP SET LOCAL synchronous_commit = off; ${update}; COMMIT; PERFORM pg_sleep(0.001); END LOOP; END $$`;
