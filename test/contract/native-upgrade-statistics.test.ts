import assert from 'node:assert/strict';
import { it } from 'node:test';
import { blocksIn, sectionOf } from '../support/manual.js';
import { becomeServerUser } from './server-process.js';
import { NEW, OLD, UpgradedCluster } from './upgraded-cluster.js';

becomeServerUser();

it(`pg_stat_statements is turned on as in the manual, survives an upgrade from ${OLD} to ${NEW}, and is turned off`, async (test) => {
  const [on = [], off = []] = blocksIn(sectionOf('docs/slow-queries.md', 'Turn it on or off')).map((block) =>
    block.trim().split(' ').slice(1),
  );
  const site = await UpgradedCluster.start({ members: 2 });
  test.after(() => site.remove());
  await site.pgcm(0, ...on);
  await site.sql('CREATE EXTENSION pg_stat_statements');
  await site.upgrade(0);
  await site.pgcm(0, 'upgrade', '--finish');
  await site.cluster.isComplete();
  for (const member of site.cluster.members) {
    await member.ask('SELECT pg_sleep(0)');
    assert.equal(await member.ask(`SELECT bool_or(query ~ 'pg_sleep') FROM pg_stat_statements`), true);
  }
  await site.pgcm(0, ...off);
  assert.equal(await site.sql('SHOW shared_preload_libraries'), '');
});
