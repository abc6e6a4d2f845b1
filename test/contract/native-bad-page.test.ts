import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { commandsOf, inlineCommandOf } from '../support/manual.js';
import { BackedUp } from './native-backed-up.js';
import { becomeServerUser } from './server-process.js';

const PAGE = 'docs/troubleshooting.md';
const [check = '', ...cure] = commandsOf(PAGE, 'A bad page', { GOOD: 'pg02', BAD: 'pg01' });
const reset = inlineCommandOf(PAGE, 'If no member has the good page', /^SELECT/);
const SUM = 'SELECT sum(n)::int FROM t';

becomeServerUser();

describe('the advice for a bad page on the primary', () => {
  let site: BackedUp;
  before(async () => {
    site = await BackedUp.start();
    await site.sql('CREATE TABLE t AS SELECT generate_series(1, 1000) AS n');
    // Otherwise autovacuum sets hint bits at some time, and a checkpoint writes the good page over the bad one.
    await site.sql('VACUUM (FREEZE, ANALYZE) t');
    mkdirSync(site.repository);
    await site.pgcm(0, 'backup', 'setup', site.repository, '--verify-every', '0');
    await site.until('there is a backup', ({ backups }) => backups.length > 0);
  });
  after(() => site.remove());

  async function spoilPrimary(): Promise<void> {
    await site.sql('CHECKPOINT');
    const { data } = await site.cluster.primary();
    const file = join(data, String(await site.sql(`SELECT pg_relation_filepath('t')`)));
    writeFileSync(file, readFileSync(file).fill(0x55, 4_096, 4_608));
  }

  function passesCheck(name: string): boolean {
    const { host, port } = site.cluster.member(name).client();
    const [program = '', ...args] = check.replace(/^.* -- /, '').split(' ');
    const { status, stderr } = spawnSync(program, [
      ...args,
      '-h',
      host,
      '-p',
      String(port),
      '-U',
      'postgres',
    ]);
    if (status !== 0) assert.match(String(stderr), /checksum/);
    return status === 0;
  }

  async function problems(): Promise<string> {
    const { stdout } = await site.cluster.member('pg03').pgcm('status', '--json');
    return (JSON.parse(stdout) as { wrong: string[] }).wrong.join('\n');
  }

  const isFound = (): Promise<unknown> =>
    eventually(async () => (await problems()).includes('bad page'), { limit: 60_000 });

  it('leads to the copy of a standby', async () => {
    await spoilPrimary();
    assert.notEqual((await site.cluster.member('pg01').pgcm('rebuild', 'pg03')).status, 0);
    await site.cluster.isComplete();
    assert.match(
      await problems(),
      /pg01: the data has a bad page.*in a base backup for pg03, .* in file .*base/,
    );
    assert.deepEqual([passesCheck('pg01'), passesCheck('pg02')], [false, true]);
    await isFound();
    assert.match(await problems(), /in the database postgres.*pgcm failover --to pg0[23].*pgcm rebuild pg01/);
    // The second one does not read the file again.
    for (const flags of [['--full'], []]) {
      await site.pgcm(0, 'backup', 'now', ...flags);
      assert.match(await problems(), /has copied a bad page/);
    }
    for (const command of cure) await site.pgcm(0, ...command.split(' ').slice(1));
    for (const member of site.cluster.members) assert.equal(await member.ask(SUM), 500_500);
    assert.ok(passesCheck('pg01'));
    assert.doesNotMatch(await problems(), /bad page/);
  });

  it('leads to the copy in a backup', async () => {
    await spoilPrimary();
    assert.equal(passesCheck('pg02'), false);
    await isFound();
    assert.equal(await site.askCopy('latest', SUM), 500_500);
    await site.sql(reset);
    await eventually(async () => !(await problems()).includes('bad page'), { limit: 60_000 });
  });
});
