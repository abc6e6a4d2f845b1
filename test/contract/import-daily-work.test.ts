import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { unprovenRows } from '../../src/operations/import/tables/proofs.js';
import { ImportServer } from '../../src/operations/import/servers.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const SCHEMA = `CREATE SCHEMA a; CREATE SCHEMA b; CREATE TABLE a.t (id int PRIMARY KEY); CREATE TABLE b.t (id int PRIMARY KEY);
  CREATE SCHEMA api; CREATE SCHEMA d; CREATE SCHEMA e; CREATE TABLE d.t (id int PRIMARY KEY); CREATE TABLE e.t (id int PRIMARY KEY);
  CREATE TABLE jobs (id serial PRIMARY KEY, n int); CREATE DOMAIN amount AS int; CREATE MATERIALIZED VIEW ids AS SELECT id FROM jobs`;

const DAILY_WORK = `TRUNCATE jobs; ANALYZE jobs; REFRESH MATERIALIZED VIEW ids; CREATE TEMP TABLE scratch (id serial);
  GRANT SELECT (n) ON jobs TO PUBLIC; GRANT USAGE ON TYPE amount TO PUBLIC; GRANT USAGE ON SCHEMA a TO PUBLIC;
  CREATE OR REPLACE VIEW kept AS SELECT 1 AS one; CREATE OR REPLACE AGGREGATE total(int) (sfunc = int4pl, stype = int);
  DROP VIEW IF EXISTS renewed; CREATE VIEW renewed AS TABLE jobs; COMMENT ON VIEW renewed IS 'the same';
  DROP FUNCTION IF EXISTS pass CASCADE; CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
  CREATE TRIGGER pass BEFORE INSERT ON jobs FOR EACH ROW EXECUTE FUNCTION pass();
  DROP INDEX IF EXISTS by_n; CREATE INDEX by_n ON jobs (n); ALTER TABLE jobs ALTER n SET DEFAULT 1`;

const SWAP = 'ALTER SCHEMA a RENAME TO c; ALTER SCHEMA b RENAME TO a; ALTER SCHEMA c RENAME TO b';

describe("an application's daily work during an import", () => {
  let pair: ImportPair;
  before(async () => {
    pair = await ImportPair.start({ logging_collector: 'off', log_statement: 'all', autovacuum: 'off' });
    pair.psql('ALTER ROLE mover SUPERUSER', 'postgres');
    pair.psql(`${SCHEMA}; ${DAILY_WORK}`);
    assert.match(await pair.run('copy'), /^done/);
  });
  after(() => pair.stop());

  it('keeps the proofs after GRANTs on schemas, but not after two schemas have swapped their names', async (t) => {
    const flow = pair.flow(t);
    const from = new ImportServer('source', flow.from);
    t.after(() => from.close());
    const unproven = async (): Promise<string[]> =>
      (await unprovenRows({ ...flow, from })).map(({ table }) => table.name).sort();
    assert.match(await pair.run('switch', 'dry-run'), /^done/);
    pair.psql('GRANT USAGE ON SCHEMA a, b TO PUBLIC; GRANT CREATE ON SCHEMA a TO PUBLIC');
    assert.deepEqual(await unproven(), []);
    pair.psql(`${SWAP}; ${SWAP}; SELECT pg_stat_force_next_flush()`);
    assert.deepEqual(await unproven(), ['a.t', 'b.t']);
  });

  for (const [action, side, work] of [
    ['switch', 'source', DAILY_WORK],
    ['back', 'cluster', `${DAILY_WORK}; COMMENT ON TABLE jobs IS 'new'`],
  ] as const)
    it(`lets ${action} succeed without a dump in the pause`, async () => {
      const dumps = (): number => pair.source.log().match(/SET synchronize_seqscans TO off/g)?.length ?? 0;
      let earlier = 0;
      pair.beforePause = async () => {
        await pair.ask(side, `SET ROLE app; ${work}`);
        earlier = dumps();
      };
      assert.match(await pair.run(action), /^done/);
      assert.ok(earlier > 0);
      assert.equal(dumps(), earlier);
    });

  /** Runs `work` before each of the first pauses. @returns the number of pauses, and the result */
  async function disturbed(action: string, times: number, work: () => unknown): Promise<string> {
    let pauses = 0;
    pair.beforePause = async () => (pauses += 1) <= times && (await work());
    const said = await pair.run(action).finally(() => (pair.beforePause = undefined));
    return `${pauses} ${said}`;
  }

  const grant = (): void => pair.psql('GRANT USAGE ON SCHEMA a, b TO PUBLIC');
  const setPages = (pages: number): Promise<unknown> =>
    pair.ask('source', `UPDATE pg_class SET relpages = ${pages} WHERE relname = 't'`);

  it('gives up after three pauses if a large table keeps being altered', async () => {
    pair.psql(`COMMENT ON TABLE jobs IS 'new'`);
    await setPages(10_000);
    const alter = (): void => pair.psql('ALTER TABLE a.t RENAME TO u; ALTER TABLE a.u RENAME TO t');
    assert.match(await disturbed('switch', Infinity, alter), /^3 undone.*a\.t.*ALTER/);
    pair.psql('INSERT INTO a.t VALUES (1)');
  });

  it('finds the rows that differ after a swap of schemas at the last moment', async () => {
    const swap = (): void => pair.psql(`${SWAP}; INSERT INTO a.t VALUES (2); ${SWAP}`);
    assert.match(await disturbed('switch', 1, swap), /^1 undone.*a\.t differs/);
    assert.match(await pair.run('copy'), /^done/);
  });

  it('compares again outside of the pause after a swap, if the tables are large together', async () => {
    await setPages(5_000);
    assert.match(await disturbed('switch', 1, () => pair.psql(`${SWAP}; ${SWAP}`)), /^2 done/);
  });

  it('pauses again after a migration of both sides at the last moment', async () => {
    const migrate = async (): Promise<void> => {
      for (const side of ['source', 'cluster'] as const)
        await pair.ask(side, 'BEGIN READ WRITE; ALTER TABLE jobs ADD note text; COMMIT');
      await pair.ask('cluster', `INSERT INTO jobs (note) VALUES ('once')`);
    };
    assert.match(await disturbed('back', 1, migrate), /^2 done/);
    pair.assertEqualDumps();
  });

  it('goes back although an aggregate has got other hints for the planner', async () => {
    assert.match(await pair.run('switch'), /^done/);
    await pair.ask(
      'cluster',
      'CREATE OR REPLACE AGGREGATE total(int) (sfunc = int4pl, stype = int, sspace = 8, parallel = safe)',
    );
    assert.match(await pair.run('back'), /^done/);
  });

  it('finds a swap in the last attempt too, if the others have failed for another cause', async () => {
    assert.match(await pair.run('copy'), /^done/);
    await setPages(10_000);
    const alter = 'ALTER TABLE a.t RENAME TO u; ALTER TABLE a.u RENAME TO t';
    const work = [alter, alter, `${SWAP}; ${SWAP}`];
    const said = await disturbed('switch', 3, () => pair.psql(work.shift() ?? ''));
    assert.match(said, /^3 undone.*changes to several schemas/);
  });

  const proofs = (): Promise<unknown> =>
    pair.ask(
      'cluster',
      `SELECT string_agg(proof, ' ' ORDER BY relid) FROM pgcm_import.tables WHERE relid::regclass::text ~ '[.]t$'`,
    );

  it('neither compares nor pauses again if a job keeps granting on the schemas of large tables', async () => {
    assert.match(await pair.run('switch', 'dry-run'), /^done/);
    const earlier = await proofs();
    grant();
    assert.match(await disturbed('switch', Infinity, grant), /^1 done/);
    assert.equal(await proofs(), earlier);
    assert.match(await pair.run('back'), /^done/);
  });

  it('pauses once beside GRANTs and the renames of a schema without tables', async () => {
    const rotate = (): void => {
      pair.psql('ALTER SCHEMA api RENAME TO old; ALTER SCHEMA old RENAME TO api');
      grant();
    };
    assert.match(await disturbed('switch', Infinity, rotate), /^1 done/);
    assert.match(await pair.run('back'), /^done/);
  });

  it('finds a swap among GRANTs that move rows of pg_namespace to other pages', async () => {
    assert.match(await pair.run('switch', 'dry-run'), /^done/);
    pair.psql('DO $$ BEGIN FOR n IN 1..200 LOOP GRANT USAGE ON SCHEMA a, b TO PUBLIC; END LOOP; END $$');
    pair.psql(`${SWAP}; INSERT INTO a.t VALUES (6); ${SWAP}`);
    assert.match(await pair.run('switch'), /^refused.*a\.t differs/);
    assert.match(await pair.run('copy'), /^done/);
  });

  describe('if PostgreSQL does not count renames', () => {
    before(() => pair.psql('ALTER SYSTEM SET track_counts = off; SELECT pg_reload_conf()', 'postgres'));

    it('compares again after GRANTs, outside of the pause, and names the cause', async () => {
      assert.match(await disturbed('switch', 1, grant), /^2 done[^]*comparing a\.t, b\.t .* GRANT/);
      assert.match(await pair.run('back'), /^done/);
    });

    it('finds the rows of large tables that differ after a swap at the last moment', async () => {
      const swap = (): void => pair.psql(`${SWAP}; INSERT INTO a.t VALUES (7); ${SWAP}`);
      assert.match(await disturbed('switch', 1, swap), /^1 undone.*a\.t differs/);
      assert.match(await pair.run('copy'), /^done/);
    });

    it('finds the rows that differ after a swap that has lasted', async () => {
      assert.match(await pair.run('switch', 'dry-run'), /^done/);
      pair.psql(`${SWAP}; INSERT INTO a.t VALUES (3)`);
      pair.psql(SWAP);
      assert.match(await pair.run('switch'), /^refused.*a\.t differs/);
      assert.match(await pair.run('copy'), /^done/);
    });

    it('finds them after a brief swap', async () => {
      assert.match(await pair.run('switch', 'dry-run'), /^done/);
      pair.psql(`${SWAP}; INSERT INTO a.t VALUES (5); ${SWAP}`);
      assert.match(await pair.run('switch'), /^refused.*a\.t differs/);
      assert.match(await pair.run('copy'), /^done/);
    });

    it('finds them after any swap if the tables are tiny', async () => {
      pair.psql('TRUNCATE b.t; ANALYZE a.t, b.t');
      const swap = (): void => pair.psql(`${SWAP}; INSERT INTO a.t VALUES (4); ${SWAP}`);
      assert.match(await disturbed('switch', 1, swap), /^1 undone.*a\.t differs/);
    });
  });
});
