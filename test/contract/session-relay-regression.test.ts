/** PostgreSQL's own regression suite, through PgBouncer and the relay. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { repository } from '../../playground/paths.js';
import { BINARIES } from './binaries.js';
import { PASSWORD, startRelaySite, type RelaySite } from './relay-site.js';
import { serverFolder, serverIdentity } from './server-process.js';

export const needsRegressionSuite = 'it comes from the source package, and is not in the repository';

const LIBRARIES = join(BINARIES, '../lib');

/**
 * pg_regress gives the first three as `options`, which PgBouncer refuses. It also keeps the settings that it has given a
 * client when the client resets them. With the same defaults in the server, neither changes an answer.
 */
const SETTINGS = {
  intervalstyle: 'postgres_verbose',
  timezone: 'America/Los_Angeles',
  datestyle: 'Postgres, MDY',
  ...Object.fromEntries(['messages', 'monetary', 'numeric', 'time'].map((name) => [`lc_${name}`, 'C'])),
  max_prepared_transactions: '2',
  shared_buffers: '128MB',
};

/** Most files take less than a second, so a longer interval would leave them out. */
const BETWEEN_MOVES = 250;

let site: RelaySite;
let folder: ReturnType<typeof serverFolder>;
const inFolder = (...names: readonly string[]): string => join(folder.path, ...names);
const asServer = (): object => ({ ...serverIdentity(), cwd: folder.path });

before(async () => {
  site = await startRelaySite({
    version: 'new',
    settings: SETTINGS,
    bouncerSettings: 'ignore_startup_parameters = options\nmax_prepared_statements = 0',
  });
  folder = serverFolder('suite');
  const input = readFileSync(join(repository, 'dist/regression-suite.tar'));
  execFileSync('tar', ['-x'], { ...asServer(), input });
  for (const name of ['autoinc.so', 'refint.so']) copyFileSync(join(LIBRARIES, name), inFolder(name));
  // The relay would carry no session beside the types of an unknown library. So this one gets a known name.
  const rename = `mv regress.so seg.so; sed -i "s|'/regress'|'/seg'|" sql/*.sql expected/*.out`;
  execFileSync('sh', ['-ec', rename], asServer());
  // The suite lists the roles and the privileges that it finds.
  await site.sql('DROP ROLE app, tenant');
  await site.sql('CREATE DATABASE regression TEMPLATE template0');
});
after(async () => {
  await site.stop();
  folder.remove();
});

/** Runs a line of the schedule. @returns the lines by which each file's output differs from what PostgreSQL expects */
async function runGroup(line: string, isMoving: boolean): Promise<ReadonlyMap<string, string>> {
  writeFileSync(inFolder('group'), `${line}\n`);
  const suite = spawn(
    join(LIBRARIES, 'pgxs/src/test/regress/pg_regress'),
    [
      ...[`--bindir=${BINARIES}`, `--dlpath=${folder.path}`, '--schedule=group', '--use-existing'],
      ...['--max-connections=3', '--host=127.0.0.1', `--port=${site.bouncer.port}`, '--user=postgres'],
    ],
    {
      ...asServer(),
      env: { PATH: process.env['PATH'], PGPASSWORD: PASSWORD },
      stdio: ['ignore', 'ignore', 'inherit'],
    },
  );
  const exit = once(suite, 'exit');
  while (isMoving && (await Promise.race([exit, delay(BETWEEN_MOVES)])) === undefined) await switchOver();
  await exit;
  assert.ok(suite.exitCode === 0 || suite.exitCode === 1, 'the suite has run');
  const diffs = suite.exitCode === 0 ? '' : readFileSync(inFolder('regression.diffs'), 'latin1');
  const files = diffs.split(/^diff .*\/results\/(\S+)\.out\n/m).slice(1);
  return new Map(files.flatMap((name, at) => (at % 2 === 0 ? [[name, files[at + 1] ?? '']] : [])));
}

const moved = new Map<number, { readonly file: string; readonly moves: number }>();

/** The reason for each session that the relay has closed. Its own list begins anew with each pause. */
const closings = new Map<number, string>();
function noteClosings(): void {
  for (const { id, obstacle } of site.relay.report().closed) closings.set(id, obstacle?.reason ?? '');
}

/** It closes what it cannot carry. It is given up only if a transaction outlasts the pause, as a real one is. */
async function switchOver(): Promise<void> {
  noteClosings();
  site.order({ pauseFor: 60_000 });
  const isSettled = await site.relay.settled(AbortSignal.timeout(2_000));
  site.order({ pauseFor: undefined, ...(isSettled && { servers: [site.other] }) });
  await site.settled();
  const { sessions, closed } = site.relay.report();
  for (const { id, application, moves } of [...sessions, ...closed])
    if (moves > 0 && application !== '')
      moved.set(id, { file: application.replace('pg_regress/', ''), moves });
}

/** A closed file leaves out objects that later ones need, and leaves others behind. This undoes all of its group. */
async function saveCluster(): Promise<() => Promise<void>> {
  const OBJECTS = `SELECT ARRAY(SELECT format('DROP DATABASE %I', datname) FROM pg_database
    UNION ALL SELECT format('DROP TABLESPACE %I', spcname) FROM pg_tablespace
    UNION ALL SELECT format('DROP ROLE %I', rolname) FROM pg_roles)`;
  const objects = async (): Promise<string[]> => (await site.sql(OBJECTS)) as string[];
  await site.sql('DROP DATABASE IF EXISTS saved');
  await site.sql('CREATE DATABASE saved TEMPLATE regression STRATEGY file_copy');
  const earlier = new Set(await objects());
  return async () => {
    const prepared = "SELECT ARRAY(SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts)";
    for (const sql of (await site.sql(prepared)) as string[]) await site.sql(sql, 'regression');
    await site.sql('DELETE FROM pg_subscription');
    await site.sql('DROP DATABASE regression WITH (FORCE)');
    await site.sql('ALTER DATABASE saved RENAME TO regression');
    for (const sql of await objects()) {
      if (earlier.has(sql)) continue;
      if (sql.startsWith('DROP ROLE')) await site.sql(sql.replace('ROLE', 'OWNED BY'));
      await site.sql(sql);
    }
  };
}

/** PgBouncer words the end by what it was doing: reading, writing, or setting the client's parameters. */
const FAREWELL =
  /^(?:FATAL: +(?:57P01|08P01|.*pgcm cannot carry|server conn crashed|server connection closed|invalid server parameter)|server closed the connection|\tThis probably means|\tbefore or while|no connection to the server|invalid socket|connection to server was lost).*\n/gm;

/** Whether a file's output is one of those that PostgreSQL expects, up to the end of its connection. */
function endsClosed(file: string): boolean {
  const output = readFileSync(inFolder('results', `${file}.out`), 'latin1');
  const answers = output.replace(FAREWELL, '');
  const variants = readdirSync(inFolder('expected')).filter(
    (name) => name.replace(/(?:_\d)?\.out$/, '') === file,
  );
  const expected = variants.map((name) => readFileSync(inFolder('expected', name), 'latin1'));
  // The end can also come after the last statement.
  if (expected.includes(answers)) return true;
  return (
    output.endsWith('connection to server was lost\n') && expected.some((one) => one.startsWith(answers))
  );
}

it(
  'passes each file or closes its session with moves, and passes it without',
  { timeout: 3_600_000 },
  async (t) => {
    const lines = readFileSync(inFolder('parallel_schedule'), 'latin1').match(/^test: .*/gm) ?? [];
    const [closed, wrong] = [new Set<string>(), [] as string[]];
    for (const line of lines) {
      const restore = await saveCluster();
      const earlier = { files: closed.size, sessions: closings.size };
      for (const [file, diff] of await runGroup(line, true)) {
        if (endsClosed(file)) closed.add(file);
        else wrong.push(`${file}, with moves:\n${diff.slice(0, 2_000)}\n…\n${diff.slice(-1_000)}`);
      }
      noteClosings();
      if (closed.size - earlier.files > closings.size - earlier.sessions)
        wrong.push(`${line}: a connection has ended that the relay has not closed`);
      await restore();
      for (const [file, diff] of await runGroup(line, false)) wrong.push(`${file}:\n${diff.slice(0, 3_000)}`);
    }
    const files = lines.flatMap((line) => line.split(' ').slice(1));
    const passed = new Set(moved.values().map(({ file }) => file)).difference(closed);
    const moves = moved.values().reduce((sum, one) => sum + one.moves, 0);
    const reasons = Map.groupBy(closings.values(), (reason) => reason);
    t.diagnostic(
      `${files.length} files, ${moves} moves; ${passed.size} passed after a move, ${closed.size} were closed`,
    );
    t.diagnostic([...reasons].map(([reason, { length }]) => `${reason}: ${length}`).join(', '));
    assert.equal(wrong.length, 0, wrong.join('\n'));
    assert.ok(files.length > 200 && passed.size > 20, 'many files have passed after a move');
  },
);
