// Runs each routine command on a plain server and on the cluster at the same time. The cluster must not do worse.
import assert from 'node:assert/strict';
import { after, before, it, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';
import { clusterStatus } from '../../src/cli/text/json.js';
import { eventually } from '../support/eventually.js';
import { textOf } from '../support/manual.js';
import { Draw } from '../support/property.js';
import { databaseHosts, untilWell } from './installed-cluster.js';
import { holds, routines, type Routine } from './mistakes-routines.js';
import { equip, Site, type Running } from './mistakes-site.js';
import { Administrator, startPlainServer } from './plain-server.js';
import { bootReadmeCluster } from './readme-disks.js';

/** A regular expression for the names of the commands and pairs. */
const WANTED = new RegExp((process.env['PGCM_TEST_MISTAKES'] ?? '').replace(/^all$/, ''));
const SEED = Number(process.env['PGCM_TEST_SEED'] ?? 1);
const PAIRS = Number(process.env['PGCM_TEST_PAIRS'] ?? 8);

/** In seconds. LONG is more than a round of login probes plus `hang-timeout`. */
const [SHORT, LONG] = [Number(process.env['PGCM_TEST_HOLD'] ?? 1), 18];
/** The manual promises that status knows within this time. */
const NOTICED_WITHIN = 20_000;

const SETTINGS = ['wal_level=logical', 'max_prepared_transactions=5', 'shared_buffers=128MB'];
const patient = { timeoutMs: 300_000 };

let hosts: Hosts;
let plainServer: Administrator;
let plain: Site;
let cluster: Site;
let members: Readonly<Record<'primary' | 'sync', Administrator>>;

before(async () => {
  hosts = await bootReadmeCluster('t-routine');
  await hosts.check(
    'pg01',
    `pgcm config set ${SETTINGS.join(' ')} hba='hostssl all app all scram-sha-256' --restart && chown postgres /mnt/shared &&
     pgcm backup setup /mnt/shared --verify-every 0 && pgcm backup now`,
    patient,
  );
  const password = (await hosts.check('app1', "sed -n '$s/.*://p' /etc/pgcm/app.pgpass")).trim();
  plainServer = await startPlainServer(hosts, [...SETTINGS, 'wal_keep_size=512MB'].join('\n'));
  await plainServer.check(
    `sql "CREATE ROLE app LOGIN PASSWORD '${password}'" "CREATE DATABASE app OWNER app"`,
  );
  await Promise.all([plainServer, ...databaseHosts.map((host) => new Administrator(hosts, host))].map(equip));
  [plain, cluster] = [new Site(plainServer, 5432, password), new Site(plainServer, 6432, password)];
  await Promise.all([plain.open(), cluster.open()]);
  await untilCalm();
});
after(() => hosts.end());

async function untilCalm(): Promise<void> {
  const status = await untilWell(hosts, 'app1');
  const member = (role: string): Administrator => {
    const host = databaseHosts.find((name) => new RegExp(`^${name} +\\S+ +${role} `, 'm').test(status));
    return new Administrator(hosts, host ?? assert.fail(status));
  };
  members = { primary: member('primary'), sync: member('standby +sync') };
  await Promise.all([plain.calm(), cluster.calm()]);
}

async function problemsNow(): Promise<readonly string[]> {
  const { stdout } = await hosts.run(members.sync.host, 'pgcm status --json');
  const { well, findings } = clusterStatus.parse(Buffer.from(stdout), 'status');
  if (well) return ['all is well'];
  return findings.flatMap(({ level, kind, subject, text, wayOut }) =>
    level === 'note' ? [] : `${kind} (${subject}): ${text}; ${wayOut}`,
  );
}

const comesTrue = (check: () => Promise<boolean>, limit: number): Promise<boolean> =>
  eventually(check, { limit, every: 200 }).then(
    () => true,
    () => false,
  );

/** One routine, or a second one while the first one holds. */
class Trial {
  readonly faults: string[] = [];
  readonly #running: { readonly here: Running; readonly there: Running | undefined }[] = [];

  constructor(
    private readonly chosen: readonly Routine[],
    private readonly test: TestContext,
  ) {}

  async run(): Promise<void> {
    const timeline = await members.primary.timeline();
    const isBlocked = !(await this.#start());
    if (this.chosen.some(holds)) await this.#look(isBlocked);
    const meanwhile = this.chosen.length === 1 ? this.chosen[0]?.meanwhile : undefined;
    if (meanwhile !== undefined) {
      await this.#compare(timeline);
      const { status, stdout, stderr } = await hosts.run(members.primary.host, meanwhile, patient);
      if (status !== 0) this.#fault('command', `${meanwhile}\n${stdout}${stderr}`);
    }
    await this.#finish();
    if (this.chosen.some(({ stops }) => stops)) {
      await plainServer.check(
        'pg_ctl status || pg_ctl start --log server.log; until pg_isready; do sleep 0.1; done',
      );
      if (!(await comesTrue(() => cluster.writes(), 45_000))) this.#fault('clients', 'nobody takes over');
      return;
    }
    const [errors, usual] = await Promise.all([cluster.errors(), plain.errors()]);
    if (errors !== '' && usual === '') this.#fault('clients', errors);
    if (meanwhile === undefined) await this.#compare(timeline);
  }

  async undo(): Promise<void> {
    await Promise.all(
      this.#running.flatMap(({ here, there }) => [here.release(), there?.release() ?? []].flat()),
    );
    const primary = await primaryNow();
    for (const { here, there } of this.#running.toReversed())
      await Promise.all([here.undo(primary), there?.undo(plainServer)]);
  }

  /** @returns false if the second routine waits for the first */
  async #start(): Promise<boolean> {
    for (const routine of this.chosen) {
      const here = cluster.start(routine, routine.isOnStandby ? members.sync : members.primary);
      const there = routine.isOnStandby ? undefined : plain.start(routine, plainServer);
      const seconds = this.#running.push({ here, there }) === 1 ? 60 : LONG;
      const [goesOn, usually] = await Promise.all([here.settles(seconds), there?.settles(seconds)]);
      if (usually === false) return false;
      if (!goesOn && !(await here.settles(30))) this.#fault('command', `${routine.name} hangs`);
    }
    return true;
  }

  async #look(isBlocked: boolean): Promise<void> {
    await sleep(1_000 * Math.max(SHORT, this.chosen.some(({ isLong }) => isLong) ? LONG : 0));
    const canWrite = await plain.writes();
    if (canWrite && !(await comesTrue(() => cluster.writes(), 10_000)))
      this.#fault('clients', 'a new client cannot write');
    const expected = this.chosen.flatMap(({ problems }) => problems ?? []);
    // The second routine may have undone the first.
    if (expected.length === 0 || (this.chosen.length > 1 && canWrite)) expected.push(/^all is well$/);
    let problems: readonly string[] = [];
    const isTrue = async (): Promise<boolean> => {
      problems = await problemsNow();
      if (problems.some((one) => /^no-primary|is stopped|pgcm recover/.test(one))) return false;
      // Whom a lock keeps waiting depends on the moment.
      if (isBlocked) return true;
      return expected.some((cause) => problems.some((one) => cause.test(one)));
    };
    if (!(await comesTrue(isTrue, NOTICED_WITHIN))) this.#fault('status', problems.join('\n'));
    else if (isBlocked) this.test.diagnostic(problems.join('\n'));
  }

  async #finish(): Promise<void> {
    const results = await Promise.all(
      this.#running.map(({ here, there }) => Promise.all([here.release(), there?.release()])),
    );
    for (const [index, [here, there]] of results.entries()) {
      // In a pair, one command may rule out the other.
      if (this.chosen.length === 1)
        assert.ok(!there?.status, `it fails on the plain server:\n${there?.stdout}`);
      if (here.status === 0 || there?.status) continue;
      const [words, said] = [this.chosen[index]?.differs, here.stdout.slice(-1_000)];
      if (words !== undefined && textOf('docs/postgresql-commands.md').includes(words))
        this.test.diagnostic(`it fails, as the manual says: ${said}`);
      else this.#fault('command', said);
    }
  }

  async #compare(timeline: string): Promise<void> {
    const now = await members.primary.timeline().catch(String);
    if (now !== timeline)
      this.#fault('failover', `${members.primary.host} has left timeline ${timeline}. ${now}`);
  }

  #fault(aspect: 'command' | 'clients' | 'failover' | 'status', text: string): void {
    this.faults.push(`${aspect}: ${text}`);
  }
}

/** The member to which the application is sent. Its own login may be refused just now. */
async function primaryNow(): Promise<Administrator> {
  const ini = await hosts.check('app1', 'grep "^[*]" /etc/pgbouncer/pgbouncer.ini');
  return new Administrator(
    hosts,
    databaseHosts.find((name) => ini.includes(readmeHosts[name])) ?? assert.fail(ini),
  );
}

const nameOf = (chosen: readonly Routine[]): string => chosen.map(({ name }) => name).join(' + ');
const sociable = routines.filter(({ isAlone }) => !isAlone);
const pairs = new Draw(SEED)
  .shuffled(
    sociable
      .filter(holds)
      .flatMap((first) => sociable.flatMap((second) => (first === second ? [] : [[first, second]]))),
  )
  .filter((pair) => WANTED.test(nameOf(pair)))
  // In this pair, every login waits for a lock.
  .filter((pair, index) => index < PAIRS || nameOf(pair) === 'pg_dump + vacuumdb --full');

for (const chosen of [...routines.filter(({ name }) => WANTED.test(name)).map((one) => [one]), ...pairs]) {
  it(nameOf(chosen), async (test) => {
    const trial = new Trial(chosen, test);
    for (const step of [() => trial.run(), () => trial.undo(), untilCalm])
      await step().catch((error: unknown) => trial.faults.push(String(error)));
    assert.ok(trial.faults.length === 0, trial.faults.join('\n'));
  });
}

it('has lost no acknowledged row', async () => {
  assert.deepEqual(await Promise.all([plain.close(), cluster.close()]), ['', '']);
});
