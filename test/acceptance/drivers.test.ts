import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, createCluster } from '../../playground/hosts/installed.js';
import { chooseRelease } from '../../playground/release.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import {
  between,
  clients,
  lastOutput,
  node,
  startProgram,
  untilAllWork,
  url,
  workers,
  type Round,
  type Rounds,
} from './driver-clients.js';
import { driverPackages } from './driver-packages.js';
import { installPrograms, programs } from './driver-programs.js';
import { primaryOf, sql, switchOver, untilWell } from './installed-cluster.js';

export const needsMachineAlone = 'eight clients in six languages run beside a whole cluster';

const release = chooseRelease(undefined, process.env).name;
const patient = { timeoutMs: 180_000 };

describe(`real drivers with their default settings, on Debian ${release}`, () => {
  let hosts: Hosts;
  /** The rounds that the tests have checked so far. */
  let checked: Rounds = new Map();

  before(async () => {
    hosts = await bootReadmeHosts({ name: 't-drivers', isInstalled: true, preinstalled: driverPackages });
    await installPrograms(hosts, 'app1', release);
    await createCluster(hosts, () => undefined);
    await untilWell(hosts, 'app1');
    await sql(
      hosts,
      'app1',
      'create table written (id bigserial primary key, client text, worker int, n int, unique (client, worker, n))',
    );
    for (const client of clients) await startProgram(hosts, client);
  });
  after(() => hosts.end());

  /**
   * Waits until all clients work. Then checks the errors since the last call.
   * @param allowed the most errors that one worker of a client may see. A worker uses one connection at a time.
   */
  async function checkErrors(allowed: { readonly pooled: number; readonly session: number }): Promise<void> {
    const earlier = checked;
    checked = await untilAllWork(hosts);
    const tooMany = clients.flatMap(({ name, endpoint }) =>
      workers.flatMap((worker) => {
        const errors = between(earlier, checked, name).filter((one) => !one.isOk && one.worker === worker);
        return errors.length > allowed[endpoint]
          ? errors.map(({ text }) => `${name} ${worker}: ${text}`)
          : [];
      }),
    );
    assert.deepEqual(tooMany, []);
  }

  it('work while nothing happens', () => checkErrors({ pooled: 0, session: 0 }));

  it('node-pg-migrate migrates through the session endpoint, and does not disturb them', async () => {
    const migrate = `cd ${programs} && DATABASE_URL=${url('session')} ${node} node_modules/.bin/node-pg-migrate up`;
    // The second run fails if the first one has left its advisory lock behind.
    await hosts.check('app1', `${migrate} 1 && ${migrate}`, patient);
    assert.equal(await sql(hosts, 'app1', 'select count(*) from pgmigrations'), '2');
    const isValid = "select indisvalid from pg_index where indexrelid = 'written_n_index'::regclass";
    assert.equal(await sql(hosts, 'app1', isValid), 't');
    await checkErrors({ pooled: 0, session: 0 });
  });

  it('after a new column, the command in docs/connect.md lets them continue without an error', async () => {
    const documented = /^ {4}(PGPASSWORD=.*\n.*server_lifetime.*)$/m.exec(
      readFileSync(packageFile('docs/connect.md'), 'utf8'),
    )?.[1];
    await hosts.check('app1', `psql -Xc 'alter table written add note text' ${url('session')}`);
    await hosts.check('app1', documented ?? assert.fail('docs/connect.md has no such command'));
    await checkErrors({ pooled: 0, session: 0 });
  });

  it('pg_dump | pg_restore copies their database through the session endpoint, and does not disturb them', async () => {
    await hosts.check(await primaryOf(hosts), 'cd / && runuser -u postgres -- createdb --owner app copy');
    const rows = await sql(hosts, 'app1', 'select count(*) from written');
    const [from, to] = [url('session'), url('session', 'copy')];
    const restore = `pg_restore --exit-on-error --dbname ${to}`;
    await hosts.check('app1', `set -o pipefail; pg_dump --format=custom ${from} | ${restore}`, patient);
    const copied = await hosts.check('app1', `psql -XAtc 'select count(*) from written' ${to}`);
    assert.ok(Number(rows) > 0 && Number(copied) >= Number(rows), `${copied} of ${rows} rows`);
    await checkErrors({ pooled: 0, session: 0 });
  });

  describe('with graphile-worker, which waits for jobs with LISTEN', () => {
    const output = (name: string): Promise<string> => hosts.check('app1', `cat ${programs}/${name}.out`);
    const jobsIn = (text: string): readonly string[] => text.match(/^job \d+$/gm) ?? [];

    before(async () => {
      await startProgram(hosts, { name: 'queue', endpoint: 'session', command: `${node} queue.mjs` });
      await eventually(async () => /^ready$/m.test(await output('queue')), { limit: 60_000, every: 500 });
      await startProgram(hosts, { name: 'producer', endpoint: 'pooled', command: `${node} producer.mjs` });
    });

    it('pooled clients see no error in three switchovers, and a session sees at most one in each', async () => {
      for (let count = 0; count < 3; count++) {
        await switchOver(hosts, 'pg01');
        await checkErrors({ pooled: 0, session: 1 });
      }
    });

    it('the queue has run every job that was added before, during and after the switchovers', async () => {
      // The producer ends at its first error.
      await hosts.check('app1', 'systemctl is-active client-producer && systemctl stop client-producer');
      const added = jobsIn(await output('producer'));
      assert.notEqual(added.length, 0);
      let missing = added;
      const allRan = async (): Promise<boolean> => {
        const ran = new Set(jobsIn(await output('queue')));
        missing = added.filter((job) => !ran.has(job));
        return missing.length === 0;
      };
      await eventually(allRan, { limit: 60_000, every: 500 }).catch(async () =>
        assert.fail(`these jobs did not run: ${missing.join(', ')}\n${await lastOutput(hosts)}`),
      );
    });
  });

  it('each connection sees at most one error when the primary loses its power', async () => {
    await untilWell(hosts, 'app1');
    await hosts.kill(await primaryOf(hosts));
    await checkErrors({ pooled: 1, session: 1 });
  });

  it('every client got its own results, and no acknowledged row is lost', async () => {
    const stored = new Set((await sql(hosts, 'app1', 'select client, worker, n from written')).split('\n'));
    for (const { name } of clients) {
      const done = (checked.get(name) ?? []).filter(({ isOk }) => isOk);
      assert.notEqual(done.length, 0);
      const isWrong = ({ n, text }: Round): boolean => text !== `${name}:${n}`;
      const isLost = ({ worker, n }: Round): boolean => !stored.has(`${name}|${worker}|${n}`);
      assert.deepEqual(
        { name, wrong: done.filter(isWrong), lost: done.filter(isLost) },
        { name, wrong: [], lost: [] },
      );
    }
  });
});
