import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, createCluster } from '../../playground/hosts/installed.js';
import { chooseRelease } from '../../playground/release.js';
import { eventually } from '../support/eventually.js';
import { commandsOf } from '../support/manual.js';
import {
  between,
  busyDatabase,
  clients,
  databaseOf,
  idOf,
  lastOutput,
  node,
  startProgram,
  stopPrograms,
  untilAllWork,
  url,
  workers,
  type Client,
  type Round,
  type Rounds,
} from './driver-clients.js';
import { driverPackages } from './driver-packages.js';
import { installPrograms, programs } from './driver-programs.js';
import { primaryOf, sql, switchOver, untilWell, useShortSilence } from './installed-cluster.js';

export const needsMachineAlone = 'eleven clients in six languages run beside a whole cluster';

const release = chooseRelease(undefined, process.env).name;
const patient = { timeoutMs: 180_000 };
/** A client that has lost its schema gets no error, but writes to the other table. */
const TABLES = ['public', 'tenant']
  .map(
    (schema) => `create schema if not exists ${schema};
      create table ${schema}.written (id bigserial primary key, client text, worker int, n int, unique (client, worker, n),
        isolation text default current_setting('transaction_isolation'),
        timeout text default current_setting('statement_timeout'),
        server inet default inet_server_addr());`,
  )
  .join('\n');

const producer: Client = { name: 'producer', endpoint: 'pooled', command: `${node} producer.mjs` };

describe(`real drivers, on Debian ${release}`, () => {
  let hosts: Hosts;
  /** The rounds that the tests have checked so far. */
  let checked: Rounds = new Map();

  before(async () => {
    hosts = await bootReadmeHosts({ name: 't-drivers', isInstalled: true, preinstalled: driverPackages });
    await installPrograms(hosts, 'app1', release);
    await createCluster(hosts, () => undefined);
    await untilWell(hosts, 'app1');
    for (const name of [busyDatabase('default'), busyDatabase('pooled'), 'tenants'])
      await createDatabase(name);
    const modes = ['app', busyDatabase('pooled')].map((name) => `database.${name}.pool-mode=transaction`);
    await hosts.check(
      'pg01',
      `pgcm config set ${modes.join(' ')} hba='hostssl all app all scram-sha-256'`,
      patient,
    );
    for (const name of ['app', busyDatabase('default'), busyDatabase('pooled'), 'tenants'])
      await ask(name, TABLES);
  });
  after(() => hosts.end());

  const createDatabase = async (name: string): Promise<unknown> =>
    hosts.check(await primaryOf(hosts), `cd / && runuser -u postgres -- createdb --owner app ${name}`);

  const ask = async (database: string, statement: string): Promise<string> =>
    (
      await hosts.check('app1', `psql -XAtq -v ON_ERROR_STOP=1 ${url('session', database)}`, {
        ...patient,
        input: statement,
      })
    ).trim();

  /**
   * Waits until the clients work. Then checks the errors since the last call.
   * @param allowed the most errors that one worker of a client may see. A worker uses one connection at a time.
   */
  async function checkErrors(allowed: number, some = clients): Promise<void> {
    const earlier = checked;
    checked = new Map([...earlier, ...(await untilAllWork(hosts, some))]);
    const found = some.flatMap((client) =>
      workers.flatMap((worker) => {
        const errors = between(earlier, checked, idOf(client)).filter(
          (one) => !one.isOk && one.worker === worker,
        );
        return errors.length > allowed ? errors.map(({ text }) => `${idOf(client)} ${worker}: ${text}`) : [];
      }),
    );
    assert.deepEqual(found, []);
  }

  /** Every client got its own results, and no acknowledged row is lost. */
  async function checkRows(some: readonly Client[]): Promise<void> {
    for (const client of some) {
      const { name, hasSettings = false } = client;
      const rows = `select client, worker, n from ${hasSettings ? 'tenant' : 'public'}.written where client = '${name}'`;
      const stored = new Set((await ask(databaseOf(client), rows)).split('\n'));
      const done = (checked.get(idOf(client)) ?? []).filter(({ isOk }) => isOk);
      assert.notEqual(done.length, 0);
      const isWrong = ({ n, text }: Round): boolean => text !== `${name}:${n}`;
      const isLost = ({ worker, n }: Round): boolean => !stored.has(`${name}|${worker}|${n}`);
      assert.deepEqual(
        { name, wrong: done.filter(isWrong), lost: done.filter(isLost) },
        { name, wrong: [], lost: [] },
      );
    }
  }

  /** Each worker has written on two primaries or more, and always with the settings that it has asked for. */
  async function checkSettings(client: Client): Promise<void> {
    const query = `select worker, schema, isolation, timeout, count(distinct server) > 1
      from (select 'public' as schema, * from public.written union all select 'tenant', * from tenant.written) as rows
      where client = '${client.name}' group by 1, 2, 3, 4 order by 1`;
    assert.deepEqual(
      (await ask(databaseOf(client), query)).split('\n').map((line) => `${client.name} ${line}`),
      workers.map((worker) => `${client.name} ${worker}|tenant|repeatable read|47s|t`),
    );
  }

  const output = (client: Client): Promise<string> =>
    hosts.check('app1', `cat ${programs}/${idOf(client)}.out`);
  const jobsOf = async (client: Client): Promise<readonly string[]> =>
    (await output(client)).match(/^job \d+$/gm) ?? [];

  async function startQueue(queue: Client, producer: Client): Promise<void> {
    await startProgram(hosts, queue);
    await eventually(async () => /^ready$/m.test(await output(queue)), { limit: 60_000, every: 500 });
    await startProgram(hosts, producer);
  }

  async function checkJobs(queue: Client, producer: Client): Promise<void> {
    // The producer ends at its first error.
    await stopPrograms(hosts, [producer]);
    const added = await jobsOf(producer);
    assert.notEqual(added.length, 0);
    let missing = added;
    const allRan = async (): Promise<boolean> => {
      const ran = new Set(await jobsOf(queue));
      missing = added.filter((job) => !ran.has(job));
      return missing.length === 0;
    };
    await eventually(allRan, { limit: 60_000, every: 500 }).catch(async () =>
      assert.fail(`these jobs did not run: ${missing.join(', ')}\n${await lastOutput(hosts)}`),
    );
  }

  // One driver at a time, because all of them together would saturate a small machine.
  describe('with busy workers, a switchover', () => {
    for (const client of clients) {
      it(`gives ${client.name} no error, and its sessions keep their settings`, async () => {
        const inSessions: Client = { ...client, endpoint: 'default', isBusy: true, hasSettings: true };
        const busy = [inSessions, ...(client.endpoint === 'pooled' ? [{ ...client, isBusy: true }] : [])];
        for (const one of busy) await startProgram(hosts, one);
        try {
          await checkErrors(0, busy);
          await switchOver(hosts, 'pg01');
          await checkErrors(0, busy);
        } finally {
          await stopPrograms(hosts, busy);
        }
        await checkSettings(inSessions);
        await checkRows(busy);
      });
    }

    it('lets graphile-worker on the pooled endpoint complete every job', async () => {
      const queue: Client = { name: 'queue', endpoint: 'pooled', command: `${node} queue.mjs`, isBusy: true };
      const busyProducer = { ...producer, isBusy: true };
      await startQueue(queue, busyProducer);
      try {
        // Its LISTEN is a problem for pgcm status, but no obstacle to a switchover.
        const isNamed = async (): Promise<boolean> =>
          (await hosts.run('pg01', 'pgcm status --json')).stdout.includes('"needs-session"');
        await eventually(isNamed, { limit: 60_000, every: 500 });
        await hosts.check('pg01', 'pgcm failover', patient);
        await checkJobs(queue, busyProducer);
        const left = (): Promise<string> =>
          ask(busyDatabase('pooled'), 'select count(*) from graphile_worker.jobs');
        await eventually(async () => (await left()) === '0', { limit: 60_000, every: 500 });
      } finally {
        await stopPrograms(hosts, [queue]);
        await hosts.check(
          'pg01',
          `pgcm config set database.${busyDatabase('pooled')}.pool-mode=session`,
          patient,
        );
      }
    });
  });

  it('keep their settings on the session endpoint, and get no error in two switchovers', async () => {
    const all = clients.map((client): Client => ({ ...client, endpoint: 'session', hasSettings: true }));
    for (const client of all) await startProgram(hosts, client);
    try {
      await checkErrors(0, all);
      for (let count = 0; count < 2; count++) {
        await switchOver(hosts, 'pg01');
        await checkErrors(0, all);
      }
    } finally {
      await stopPrograms(hosts, all);
    }
    for (const client of all) await checkSettings(client);
    await checkRows(all);
  });

  it('work together while nothing happens', async () => {
    for (const client of clients) await startProgram(hosts, client);
    await checkErrors(0);
  });

  it('node-pg-migrate migrates through the session endpoint, and does not disturb them', async () => {
    const migrate = `cd ${programs} && DATABASE_URL=${url('session')} ${node} node_modules/.bin/node-pg-migrate up`;
    // The second run fails if the first one has left its advisory lock behind.
    await hosts.check('app1', `${migrate} 1 && ${migrate}`, patient);
    assert.equal(await sql(hosts, 'app1', 'select count(*) from pgmigrations'), '2');
    const isValid = "select indisvalid from pg_index where indexrelid = 'written_n_index'::regclass";
    assert.equal(await sql(hosts, 'app1', isValid), 't');
    await checkErrors(0);
  });

  it('after a new column, the command in docs/connect.md lets them continue without an error', async () => {
    const [renew = ''] = commandsOf('docs/connect.md', 'After a migration', { shop: 'app' });
    await hosts.check('app1', `psql -Xc 'alter table written add note text' ${url('session')}`);
    await hosts.check('pg01', renew, patient);
    await checkErrors(0);
  });

  it('pg_dump | pg_restore copies their database through the session endpoint, and does not disturb them', async () => {
    await createDatabase('copy');
    const rows = await sql(hosts, 'app1', 'select count(*) from written');
    const [from, to] = [url('session'), url('session', 'copy')];
    const restore = `pg_restore --exit-on-error --dbname ${to}`;
    await hosts.check('app1', `set -o pipefail; pg_dump --format=custom ${from} | ${restore}`, patient);
    const copied = await hosts.check('app1', `psql -XAtc 'select count(*) from written' ${to}`);
    assert.ok(Number(rows) > 0 && Number(copied) >= Number(rows), `${copied} of ${rows} rows`);
    await checkErrors(0);
  });

  describe('with graphile-worker, which waits for jobs with LISTEN', () => {
    // It exits if it completes a job just as its session ends.
    const queue: Client = {
      name: 'queue',
      endpoint: 'session',
      command: `${node} queue.mjs listen`,
      restarts: true,
    };
    before(() => startQueue(queue, producer));

    it('the other clients see no error in three switchovers', async () => {
      for (let count = 0; count < 3; count++) {
        await switchOver(hosts, 'pg01');
        await checkErrors(0);
      }
    });

    it('the queue has run every job that was added before, during and after the switchovers', async (test) => {
      await checkJobs(queue, producer);
      test.diagnostic(`starts of the queue: ${(await output(queue)).match(/^ready$/gm)?.length ?? 0}`);
      await stopPrograms(hosts, [queue]);
    });
  });

  it('each connection sees at most one error when the primary loses its power', async () => {
    await untilWell(hosts, 'app1');
    const lost = await primaryOf(hosts);
    await hosts.kill(lost);
    await checkErrors(1).finally(() => hosts.start(lost));
  });

  it('that also holds with the silence-timeout of physical machines', async () => {
    await untilWell(hosts, 'app1');
    await useShortSilence(hosts);
    await untilWell(hosts, 'app1');
    await hosts.kill(await primaryOf(hosts));
    await checkErrors(1);
  });

  it('every client got its own results, and no acknowledged row is lost', () => checkRows(clients));
});
