import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const DIFFERS = /^(refused|undone).*the table public\.orders differs/;

describe('a difference that arises after a table was found equal', () => {
  let pair: ImportPair;
  beforeEach(async () => {
    pair = await ImportPair.start({ logging_collector: 'off' });
    pair.psql('ALTER ROLE mover SUPERUSER', 'postgres');
    pair.psql('CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE notes (id int PRIMARY KEY)');
    assert.match(await pair.run('copy'), /^done/);
    assert.match(await pair.run('switch', 'dry-run'), /^done/);
  });
  afterEach(() => pair.stop());

  for (const write of [
    'SET session_replication_role = replica; INSERT INTO orders VALUES (1)',
    'ALTER TABLE orders DISABLE TRIGGER ALL; INSERT INTO orders VALUES (1); ALTER TABLE orders ENABLE TRIGGER ALL',
  ])
    it(`is found after this in the cluster: ${write}`, async () => {
      await pair.ask('cluster', write);
      assert.match(await pair.run('switch'), DIFFERS);
      assert.match(await pair.run('copy'), /^done/);
      assert.match(await pair.run('switch'), /^done/);
      pair.assertEqualDumps('--data-only');
    });

  /** Lets the subscription fail at a transaction that also has a row for `orders`, and has it skipped. */
  async function skipped(skip: (lsn: string) => string): Promise<void> {
    await pair.ask('cluster', 'ALTER TABLE notes ADD CONSTRAINT never CHECK (id < 0)');
    pair.psql('BEGIN; INSERT INTO orders VALUES (1); INSERT INTO notes VALUES (1); COMMIT');
    const lsn = (): string | undefined => /finished at (\S+)/.exec(pair.cluster.log())?.[1];
    await eventually(() => lsn() !== undefined);
    // The origin is in use whenever the worker tries again.
    await eventually(() =>
      pair.ask('cluster', skip(lsn() ?? '')).then(
        () => true,
        () => false,
      ),
    );
    pair.psql('INSERT INTO notes VALUES (-1)');
    await eventually(async () => (await pair.ask('cluster', 'TABLE notes')) === -1);
    pair.psql('DELETE FROM notes');
    await pair.ask('cluster', 'ALTER TABLE notes DROP CONSTRAINT never');
  }

  const bySkip = (lsn: string): string => `ALTER SUBSCRIPTION pgcm_import SKIP (lsn = '${lsn}')`;
  const byOrigin = (lsn: string): string =>
    `SELECT pg_replication_origin_advance(roname, '${lsn}'::pg_lsn + 1) FROM pg_replication_origin`;

  for (const skip of [bySkip, byOrigin])
    it(`is found after: ${skip('LSN')}`, async () => {
      await skipped(skip);
      assert.match(await pair.run('switch'), DIFFERS);
    });

  it('is found after a skip at the last moment, and not in the pause if the table is large', async () => {
    pair.psql('INSERT INTO orders SELECT generate_series(2, 10)');
    await pair.ask('source', `UPDATE pg_class SET relpages = 5000 WHERE relname IN ('orders', 'notes')`);
    pair.beforePause = () => ((pair.beforePause = undefined), skipped(bySkip));
    const said = await pair.run('switch');
    assert.match(said, DIFFERS);
    assert.match(said, /The clients go on, and pgcm compares again/);
  });

  it('is found after a write to the closed source', async () => {
    assert.match(await pair.run('switch'), /^done/);
    assert.match(await pair.run('back', 'dry-run'), /^done/);
    await pair.ask('source', 'BEGIN READ WRITE; INSERT INTO orders VALUES (1); COMMIT');
    assert.match(await pair.run('back'), DIFFERS);
  });

  it('is not suspected after replicated writes', async () => {
    const proofs = (): Promise<unknown> =>
      pair.ask('cluster', `SELECT string_agg(xmin || proof, ' ' ORDER BY relid) FROM pgcm_import.tables`);
    const earlier = await proofs();
    pair.psql(
      'INSERT INTO orders VALUES (1), (2); UPDATE orders SET id = 3 WHERE id = 1; DELETE FROM orders WHERE id = 2',
    );
    assert.match(await pair.run('switch'), /^done/);
    assert.equal(await proofs(), earlier);
  });
});
