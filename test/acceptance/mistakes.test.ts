import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { Draw } from '../support/property.js';
import { databaseHosts, primaryOf, sql, targetOf, untilWell } from './installed-cluster.js';
import { mistakesFor, preparation, TABLESPACE, type Mistake, type Roles } from './mistakes.js';
import { bootReadmeCluster } from './readme-disks.js';
import { untilAllAgree } from './verdicts.js';

/** `all`, a regular expression for the names of the mistakes, or nothing for a few that the seed chooses. */
const WANTED = process.env['PGCM_TEST_MISTAKES'];
const SEED = Number(process.env['PGCM_TEST_SEED'] ?? 1);
const SOME = 5;

/** The manual promises that status knows within this time. */
const NOTICED_WITHIN = 20_000;

let hosts: Hosts;
before(async () => {
  hosts = await bootReadmeCluster('t-mistakes');
  for (const host of databaseHosts) await hosts.check(host, `install -d -o postgres -m 700 ${TABLESPACE}`);
  await hosts.check('pg01', preparation);
  await sql(hosts, 'app1', 'CREATE TABLE t (id serial)');
});
after(() => hosts.end());

async function rolesNow(): Promise<Roles> {
  const [sync, primary] = [await targetOf(hosts, 'app1'), await primaryOf(hosts)];
  return {
    primary,
    sync,
    other: databaseHosts.find((name) => name !== sync && name !== primary) ?? assert.fail(),
  };
}

async function writes(): Promise<boolean> {
  const connection = 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass';
  return (
    (await hosts.run('app1', `timeout 5 psql -Xq '${connection}' -c 'INSERT INTO t DEFAULT VALUES'`))
      .status === 0
  );
}

/** Looks as an administrator would, until the status knows. @returns whether it has promised a failover in the end */
async function promisesFailover(
  { says }: Mistake,
  on: ReadmeHost,
): Promise<{ isPromised: boolean; said: string }> {
  for (const end = performance.now() + NOTICED_WITHIN; ;) {
    const isLast = performance.now() > end;
    const { status, stdout: said } = await hosts.run(on, 'pgcm status');
    if (says.test(said) || isLast) return { isPromised: status === 0 || !says.test(said), said };
    await sleep(2_000);
  }
}

const anyRoles = { primary: 'pg01', sync: 'pg02', other: 'pg03' } as const;
const names = new Draw(SEED).shuffled(mistakesFor(anyRoles).map(({ name }) => name));
const chosen =
  WANTED === undefined
    ? names.slice(0, SOME)
    : names.filter((name) => WANTED === 'all' || new RegExp(WANTED).test(name));

for (const name of chosen) {
  it(`${name}: either status names it, or the application survives the loss of the primary`, async (test) => {
    const roles = await rolesNow();
    const mistake = mistakesFor(roles).find((one) => one.name === name) ?? assert.fail();
    for (const [host, command] of mistake.make) await hosts.check(host, command);
    const { isPromised, said } = await promisesFailover(mistake, roles.other);
    const outcome = !isPromised
      ? 'named as a problem'
      : mistake.says.test(said)
        ? 'named in a note'
        : 'not named';
    test.diagnostic(`${outcome}: ${name}\n${said}`);
    let isKilled = false;
    try {
      await untilAllAgree(hosts, roles.other);
      if (!isPromised) return;
      await hosts.kill(roles.primary);
      isKilled = true;
      await eventually(writes, {
        limit: 45_000,
        every: 500,
        what: `the application writes, as promised by:\n${said}`,
      });
    } finally {
      // One of the commands may be meant for a primary, and meet a standby.
      for (const [host, command] of mistake.undo)
        if (!isKilled || host !== roles.primary) await hosts.run(host, command);
      if (isKilled) await hosts.start(roles.primary);
      await untilWell(hosts, 'app1');
    }
  });
}

it('a standby that the application cannot reach gives way to one that it can, and that one takes over', async () => {
  const roles = await rolesNow();
  const { make, undo } = mistakesFor(roles)[0] ?? assert.fail();
  for (const [host, command] of make) await hosts.check(host, command);
  const refused = await hosts.run(roles.primary, `pgcm failover --to ${roles.sync}`);
  assert.equal(refused.status, 3, refused.stdout);
  assert.match(refused.stdout, /the clients of proxy app1 cannot connect to this member/);
  await eventually(async () => (await targetOf(hosts, 'app1')) === roles.other, { limit: 60_000 });
  await hosts.kill(roles.primary);
  await eventually(writes, { limit: 45_000, every: 500 });
  assert.equal(await primaryOf(hosts), roles.other);
  for (const [host, command] of undo) await hosts.check(host, command);
  await hosts.start(roles.primary);
});

it('a switchover moves the primary back if the application cannot reach the new one', async () => {
  const roles = await rolesNow();
  const { make, undo } = mistakesFor(roles)[0] ?? assert.fail();
  // The firewall changes after the rehearsal, while an open transaction delays the pause.
  const blocker = sql(hosts, 'app1', 'SELECT pg_sleep(600)').catch(() => undefined);
  const sleeping = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
  await eventually(async () => (await sql(hosts, 'app1', `SELECT count(*) ${sleeping}`)) === '1');
  const moving = hosts.run(roles.primary, `pgcm failover --to ${roles.sync} 2>/run/failover.log`, {
    timeoutMs: 240_000,
  });
  const isPastChecks = async (): Promise<boolean> =>
    (await hosts.run(roles.primary, 'grep -q catch-up /run/failover.log')).status === 0;
  await eventually(isPastChecks, { limit: 30_000 });
  for (const [host, command] of make) await hosts.check(host, command);
  await sql(hosts, 'app1', `SELECT pg_cancel_backend(pid) ${sleeping}`);
  const [{ status, stdout }] = await Promise.all([moving, blocker]);
  assert.equal(status, 5, stdout);
  assert.match(
    stdout,
    new RegExp(`clients cannot use it: .*pgcm has moved the primary back to ${roles.primary}`),
  );
  assert.equal(await primaryOf(hosts), roles.primary);
  assert.ok(await writes());
  for (const [host, command] of undo) await hosts.check(host, command);
});
