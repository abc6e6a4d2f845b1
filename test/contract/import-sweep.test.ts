import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import { dumpSchema } from '../../src/operations/import/schema/dump.js';
import { dumpDifferences } from '../../src/operations/import/schema/dump-differences.js';
import { catalogStamp, schemaStamp } from '../../src/operations/import/schema/stamps.js';
import { COPY_AGAIN, type Flow, onBoth } from '../../src/operations/import/servers.js';
import type { ImportTask } from '../../src/operations/import/task.js';
import { seededShare } from '../support/share.js';
import { BINARIES } from './binaries.js';
import { ImportPair } from './import-pair.js';
import { CHANGING, FIXTURES, HARMLESS, SUBTLE } from './import-sweep-cases.js';
import { becomeServerUser } from './server-process.js';

/**
 * One rule for every migration during an import: no write of the application keeps failing. The switch refuses, or both
 * sides are equal. After what pgcm advises, the switch succeeds, with equal dumps and views, and with complete indexes.
 */

becomeServerUser();

const SITE = `
  ALTER DATABASE shop SET timezone = 'America/New_York'; ALTER DATABASE shop SET datestyle = 'SQL, DMY'; ALTER DATABASE shop SET search_path = common;
  CREATE PROCEDURE public.manage(statement text) LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN EXECUTE statement; END';
  CREATE ROLE reader; CREATE ROLE team ROLE app; CREATE EXTENSION amcheck;
  CREATE FOREIGN DATA WRAPPER idle; GRANT USAGE ON FOREIGN DATA WRAPPER idle TO app`;

const APPLICATION = `
  CREATE SCHEMA common; CREATE SERVER remote FOREIGN DATA WRAPPER idle;
  CREATE FUNCTION day_of(timestamptz) RETURNS date LANGUAGE sql IMMUTABLE AS 'SELECT $1::date';
  CREATE TABLE sales (id serial PRIMARY KEY, at timestamptz DEFAULT '2026-02-01 22:00'); CREATE INDEX ON sales (day_of(at));
  CREATE MATERIALIZED VIEW daily AS SELECT at::date::text AS day, count(*) FROM sales GROUP BY 1;
  CREATE PROCEDURE write(schema text) LANGUAGE plpgsql AS $$ DECLARE name regclass; BEGIN
    FOR name IN SELECT oid FROM pg_class JOIN pg_attribute ON attrelid = oid AND attname = 'at'
      WHERE relkind IN ('r', 'p') AND NOT relispartition AND relnamespace::regnamespace::text IN (schema, schema || '_new', 'common')
    LOOP EXECUTE format(repeat('INSERT INTO %1$s DEFAULT VALUES;', 3) || 'DELETE FROM %1$s WHERE id = (SELECT max(id) FROM %1$s);
      UPDATE %1$s SET at = at + ''7 hours'' WHERE id = (SELECT max(id) FROM %1$s)', name); END LOOP; END $$`;

const VIEWS = `pg_class WHERE relkind = 'm' AND relispopulated ORDER BY oid`;

const VIEW_ROWS = `SELECT ARRAY(SELECT relnamespace::regnamespace || '.' || relname || ' ' ||
  query_to_xml(format('SELECT md5(array_agg(r::text ORDER BY r::text)::text) FROM %s r', oid::regclass), false, true, '') FROM ${VIEWS})`;

const CHECK_INDEXES = `SELECT format('SELECT public.bt_index_check(%L, true)', oid::regclass) FROM pg_class JOIN pg_index ON indexrelid = oid
  WHERE relkind = 'i' AND indexprs IS NOT NULL`;

const SWITCH = ['switch', 'one-way', 'accept-new-types'];

interface Migration {
  readonly schema: string;
  readonly title: string;
  readonly before: string;
  readonly change: string;
  readonly write: string;
  readonly byHand: string | undefined;
}

const share = (lines: readonly string[]): readonly Migration[] => seededShare(lines.map(parse), 4);

/** With CREATEROLE, the application would be privileged before PostgreSQL 16, and the import would refuse its functions. */
const withManagedRoles = (sql: string): string =>
  sql.replace(/(CREATE|ALTER|DROP) ROLE [^;]*/g, (statement) => `CALL public.manage($$${statement}$$)`);

function parse(line: string, index: number): Migration {
  const schema = `case${100 + index}`;
  const write = `CALL write('${schema}')`;
  const parts = line.replaceAll('@', schema).replaceAll('WORK', write).split(' => ').map(withManagedRoles);
  const [before = '', change = '', byHand] = parts.length === 1 ? ['', ...parts] : parts;
  const fixtures = Object.entries(FIXTURES).flatMap(([name, sql]) =>
    new RegExp(`\\b${name}\\b`).test(line) ? sql : [],
  );
  const path = `SET search_path = ${schema}, common`;
  return {
    schema,
    title: `${schema}: ${line}`,
    before: [`CREATE SCHEMA ${schema}`, path, ...fixtures, before, write].join(';\n'),
    change: [path, write, change].join(';\n'),
    write,
    byHand,
  };
}

/** Adds to a failure the migrations whose schemas it names, or else all. */
async function blaming(migrations: readonly Migration[], work: () => unknown): Promise<void> {
  try {
    await work();
  } catch (error) {
    const named = migrations.filter(({ schema }) => String(error).includes(schema));
    assert.fail(
      [String(error), ...(named.length > 0 ? named : migrations).map(({ title }) => title)].join('\n'),
    );
  }
}

/** After a dry run, so that each table and view has a proof that a migration must void. */
async function imported(t: TestContext, migrations: readonly Migration[]): Promise<ImportPair> {
  const pair = await ImportPair.start({ max_prepared_transactions: '1' });
  t.after(() => pair.stop());
  pair.psql(SITE, 'postgres');
  pair.psql(APPLICATION);
  for (const one of migrations) await blaming([one], () => pair.psql(one.before));
  await blaming(migrations, async () => {
    assertDone(await pair.run('copy'));
    assertDone(await pair.run(...SWITCH, 'dry-run'));
  });
  return pair;
}

const assertDone = (said: string): void =>
  assert.ok(said.startsWith('done'), said.replace(/^(bringing|Note:|On the source).*\n?/gm, ''));

async function migrate(pair: ImportPair, { change, write }: Migration): Promise<void> {
  pair.psql(change);
  try {
    pair.psql(write);
  } catch {
    // A write may fail until the daemon's next look.
    assert.notEqual(await pair.trouble(), '');
    pair.psql(write);
  }
}

const refresh = (pair: ImportPair): void =>
  pair.psql(`SELECT 'REFRESH MATERIALIZED VIEW ' || oid::regclass FROM ${VIEWS} \\gexec`);

/** Does only what the messages say. The schema and then the rows may each cause a refusal. */
async function switchAsAdvised(pair: ImportPair, flags: readonly string[], byHand?: string): Promise<void> {
  refresh(pair);
  let said = await pair.run(...flags);
  for (let round = 0; round < 2 && !said.startsWith('done'); round += 1) {
    assert.ok(said.includes(COPY_AGAIN), said);
    if (byHand !== undefined && said.includes(byHand)) pair.psql(byHand);
    let copied = await pair.run('copy');
    if (copied.includes('check --sql')) {
      await pair.run('check', 'sql');
      pair.psql(pair.script, 'postgres');
      copied = await pair.run('copy');
    }
    assertDone(copied);
    said = await pair.run(...flags);
  }
  assertDone(said);
}

/** Each statement of a full dump, and the rows of each view. This uses no code of pgcm. */
async function contentsOf(pair: ImportPair, side: 'source' | 'cluster'): Promise<ReadonlySet<string>> {
  const place = `host=${pair[side].folder} port=${pair[side].port} user=postgres dbname=shop options=-cTimeZone=UTC`;
  const flags = ['--inserts', '--no-publications', '--no-subscriptions', '--exclude-schema=pgcm_import'];
  const statements = execFileSync(join(BINARIES, 'pg_dump'), [...flags, place], {
    encoding: 'utf8',
    maxBuffer: 2 ** 28,
  })
    .replace(/^(--|\\|CREATE TRIGGER pgcm_import |ALTER TABLE .* ENABLE ALWAYS TRIGGER pgcm_import;).*/gm, '')
    .replace(/^((CREATE|ALTER) EVENT TRIGGER pgcm_import [^;]*|GRANT .* TO pgcm_import_worker);/gm, '')
    // A restore moves the casts in such a list.
    .replace(/ANY \(+ARRAY.*/g, (list) => list.replace(/::text|[()[\]]/g, ''))
    .split(/;$/m);
  return new Set([
    ...statements.map((one) => one.trim()),
    ...((await pair.ask(side, VIEW_ROWS)) as string[]),
  ]);
}

/** A dry run leaves the sequences and the settings as they are. */
async function assertEqual(pair: ImportPair, hasSwitched: boolean): Promise<void> {
  const [source, cluster] = [await contentsOf(pair, 'source'), await contentsOf(pair, 'cluster')];
  const differences = [
    ...[...source].filter((one) => !cluster.has(one)).map((one) => `only the source has: ${one}`),
    ...[...cluster].filter((one) => !source.has(one)).map((one) => `only the cluster has: ${one}`),
  ].filter((one) => hasSwitched || !one.includes('setval'));
  assert.ok(differences.length === 0, differences.join('\n'));
  for (const check of (await pair.ask('cluster', `SELECT ARRAY(${CHECK_INDEXES})`)) as string[])
    await assert.doesNotReject(pair.ask('cluster', check), check);
}

/** One refusal would hide that the switch has missed another migration. So this asks its comparison for all names. */
async function noticed(flow: Flow): Promise<string> {
  const { host, port, user } = flow.from.login;
  const task = {
    options: { binDir: BINARIES, dataDirectory: host },
    access: { source: { host, port, user, tls: 'disable', authority: '' } },
    signal: new AbortController().signal,
  } as ImportTask;
  const expected = await flow.to.list('shop', 'TABLE pgcm_import.differences');
  return dumpDifferences(...(await onBoth(flow, (server) => dumpSchema(task, server, 'shop'))))
    .flatMap(({ id, name }) => (expected.includes(id) ? [] : name))
    .join();
}

it('notices each change of the schema, also in the pause, and follows them all', async (t) => {
  const migrations = share(CHANGING);
  const pair = await imported(t, migrations);
  const flow = pair.flow(t);
  const stamps = async (): Promise<readonly string[]> => [await catalogStamp(flow), await schemaStamp(flow)];
  const missed: string[] = [];
  let before = await stamps();
  for (const one of migrations) {
    await blaming([one], () => migrate(pair, one));
    const after = await stamps();
    if (after[0] === before[0] || after[1] === before[1]) missed.push(`in the pause: ${one.title}`);
    before = after;
  }
  const names = await noticed(flow);
  missed.push(...migrations.flatMap(({ schema, title }) => (names.includes(schema) ? [] : title)));
  flow.from.close();
  await t.test('none is missed', () => assert.deepEqual(missed, []));
  await blaming(migrations, async () => {
    await switchAsAdvised(pair, SWITCH);
    await assertEqual(pair, true);
  });
});

it('switches after harmless commands without another copy', async (t) => {
  const migrations = share(HARMLESS);
  const pair = await imported(t, migrations);
  for (const one of migrations) await blaming([one], () => migrate(pair, one));
  refresh(pair);
  await blaming(migrations, async () => {
    assertDone(await pair.run(...SWITCH));
    await assertEqual(pair, true);
  });
});

it('follows subtle migrations, one after the other', async (t) => {
  const migrations = share(SUBTLE);
  const pair = await imported(t, migrations);
  for (const one of migrations)
    await t.test(one.title, async () => {
      const isLast = one === migrations.at(-1);
      await migrate(pair, one);
      await switchAsAdvised(pair, isLast ? SWITCH : [...SWITCH, 'dry-run'], one.byHand);
      await assertEqual(pair, isLast);
    });
});
