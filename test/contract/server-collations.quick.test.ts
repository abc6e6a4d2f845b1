import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { PostgresCollations } from '../../src/adapters/postgres/data/collations.js';
import { allowingToDiffer } from '../../src/domain/checks/sort-order.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { sortObstacles } from '../../src/operations/upgrade/survey.js';
import { BINARIES } from './binaries.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const never = new AbortController().signal;

describe('the collations that a server uses', () => {
  let members: Members;
  let primary: Member;
  let collations: PostgresCollations;
  before(async () => {
    members = await Members.prepare();
    ({ member: primary } = await members.add('pg01'));
    await primary.start();
    await primary.promote();
    await primary.ask('CREATE DATABASE "the shop"');
    collations = new PostgresCollations(primary.options);
  });
  after(() => members.remove());

  const inShop = (sql: string): Promise<unknown> =>
    withConnection({ ...primary.options.local, database: 'the shop' }, 10_000, never, (one) =>
      one.query(sql),
    );

  it('a new cluster depends on no library, and runs with the installed ones', async () => {
    const installed = await collations.installed(never);
    assert.match(`${installed.glibc} ${installed.icu}`, /^2\.\d+ \d+$/);
    assert.deepEqual(await collations.running(never), installed);
    assert.deepEqual(await collations.inUse(never), { used: [], stale: [] });
  });

  it('a collation counts once a column or an index has it', async () => {
    await inShop(
      `CREATE COLLATION public.german (provider = icu, locale = 'de'); CREATE TABLE public.t (name text COLLATE "C")`,
    );
    assert.deepEqual((await collations.inUse(never)).used, []);
    await inShop('CREATE INDEX ON public.t (name COLLATE public.german)');
    assert.deepEqual((await collations.inUse(never)).used, ['icu']);
  });

  it('a major upgrade to a server with another ICU needs consent', async () => {
    const tools = {
      options: primary.options,
      signal: never,
      program: () => Promise.resolve(`${BINARIES}/postgres`),
    };
    const same = { ...(await collations.running(never)), ...(await collations.inUse(never)) };
    const older = { ...same, icu: '1' };
    const obstacles = async (sortOrder: typeof same, spec = EMPTY_SPEC): Promise<string> =>
      (await sortObstacles(tools, { version: 99, sorting: { sortOrder, spec } })).join();
    assert.match(await obstacles(older), /ICU \d+ instead of 1,.*pgcm member set pg01 sort-order=any/);
    assert.equal(await obstacles(older, allowingToDiffer(EMPTY_SPEC, 'pg01', older)), '');
    assert.equal(await obstacles(same), '');
  });

  it('a database is stale from a change of the version until the administrator has refreshed it', async () => {
    await inShop(`UPDATE pg_collation SET collversion = '1.0' WHERE collname = 'german'`);
    assert.deepEqual((await collations.inUse(never)).stale, ['the shop']);
    await inShop('ALTER COLLATION public.german REFRESH VERSION');
    assert.deepEqual((await collations.inUse(never)).stale, []);
  });

  it('the collation of a database counts, even if nobody can connect to it', async () => {
    await primary.ask('DROP DATABASE "the shop"');
    await primary.ask(`UPDATE pg_database SET datcollate = 'en_US.UTF-8' WHERE datname = 'template0'`);
    assert.deepEqual((await collations.inUse(never)).used, ['glibc']);
  });
});
