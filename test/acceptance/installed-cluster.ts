/** Helpers for a cluster that was installed from the Debian package, on the hosts of the README. */
import assert from 'node:assert/strict';
import { copyProgram } from '../../bench/installed/equip.js';
import { lostAndDoubt } from '../../bench/common/measure.js';
import type { LoadConfig, LoadRecord } from '../../bench/load/records.js';
import type { RunResult } from '../../playground/exec.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { commandsOf } from '../support/manual.js';

const connection = 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass';

/** Runs a statement as an application does, through the PgBouncer of the host. */
export async function sql(hosts: Hosts, host: ReadmeHost, statement: string): Promise<string> {
  return (
    await hosts.check(host, `psql -XAtq -v ON_ERROR_STOP=1 '${connection}'`, { input: statement })
  ).trim();
}

export async function logsIn(hosts: Hosts, host: ReadmeHost): Promise<boolean> {
  return (await hosts.run(host, `psql -Xc 'select 1' '${connection}'`)).status === 0;
}

/** Waits until `pgcm status` on this host finds no problem. @returns its output */
export async function untilWell(hosts: Hosts, host: ReadmeHost): Promise<string> {
  const [command = ''] = commandsOf('docs/operations.md', 'Check the cluster');
  let said = '';
  const isWell = async (): Promise<boolean> => {
    const { status, stdout, stderr } = await hosts.run(host, command);
    said = stdout + stderr;
    return status === 0 && stdout.includes('All is well.');
  };
  await eventually(isWell, { limit: 90_000, every: 200, what: `all is well for ${host}` }).catch(
    (error: unknown) => assert.fail(`${String(error)}\n${said}`),
  );
  return said;
}

/**
 * Sets the `silence-timeout` of physical machines, whichever machine runs the test. A needless failover then shows
 * after half a second of silence, and a real one comes as soon.
 */
export async function useShortSilence(hosts: Hosts, on: ReadmeHost = 'pg01'): Promise<void> {
  await hosts.check(on, 'pgcm config set silence-timeout=500ms', { timeoutMs: 300_000 });
}

export const databaseHosts: readonly ReadmeHost[] = ['pg01', 'pg02', 'pg03'];

/** The primary, as the application host sees it. */
export async function primaryOf(hosts: Hosts): Promise<ReadmeHost> {
  const address = await sql(hosts, 'app1', 'select host(inet_server_addr()) where not pg_is_in_recovery()');
  const addresses = await hosts.addresses();
  return databaseHosts.find((name) => addresses.get(name) === address) ?? assert.fail('app1 uses no primary');
}

/** Waits until all is well. @returns the synchronous standby, which is the target of the next switchover */
export async function targetOf(hosts: Hosts, on: ReadmeHost): Promise<ReadmeHost> {
  const status = await untilWell(hosts, on);
  const isSync = (name: string): boolean => new RegExp(`^${name} +\\S+ +standby +sync `, 'm').test(status);
  return databaseHosts.find(isSync) ?? assert.fail(`there is no synchronous standby:\n${status}`);
}

/** Runs `pgcm failover` on the host `on`, and checks that the application host then uses another primary. */
export async function switchOver(hosts: Hosts, on: ReadmeHost, to?: ReadmeHost): Promise<void> {
  await untilWell(hosts, on);
  const old = await primaryOf(hosts);
  const [failover = ''] = commandsOf('docs/operations.md', 'Move the primary');
  const target = to === undefined ? '' : `PGCM_TO=${to} `;
  await hosts.check(on, `${target}${failover}`, { timeoutMs: 120_000 });
  assert.notEqual(await primaryOf(hosts), old);
}

/** Clients that insert rows through the PgBouncer of their own host, and never repeat a failed insert. */
export class Writers {
  private constructor(
    private readonly hosts: Hosts,
    private readonly outputs: ReadonlyMap<ReadmeHost, Promise<RunResult>>,
  ) {}

  static async start(hosts: Hosts, names: readonly ReadmeHost[]): Promise<Writers> {
    for (const name of names) await copyProgram(hosts, 'load-main', name, '/root/writers.mjs');
    const outputs = new Map<ReadmeHost, Promise<RunResult>>();
    for (const name of names) {
      await sql(hosts, name, `create table ${tableOf(name)} (id bigint primary key, client int not null)`);
      outputs.set(name, runClients(hosts, name));
    }
    const writers = new Writers(hosts, outputs);
    await writers.untilAllWrite();
    return writers;
  }

  /** Waits until every client has inserted one more row. */
  async untilAllWrite(): Promise<void> {
    const tables = [...this.outputs.keys()].map(
      (name) => `select '${name}' as host, * from ${tableOf(name)}`,
    );
    const query = `select host, client, count(*) from (${tables.join(' union all ')}) as rows group by 1, 2`;
    const counts = async (): Promise<readonly string[]> => (await sql(this.hosts, 'app1', query)).split('\n');
    const before = await counts();
    const all = this.outputs.size * clients;
    await eventually(async () => (await counts()).filter((one) => !before.includes(one)).length === all, {
      limit: 60_000,
      every: 200,
      what: 'every client has inserted one more row',
    });
  }

  /** Stops the clients without a check, and drops their tables. */
  async abandon(): Promise<void> {
    for (const [name, output] of this.outputs) {
      await this.hosts.run(name, 'kill $(cat /run/writers.pid)');
      await output;
      await sql(this.hosts, name, `drop table ${tableOf(name)}`);
    }
  }

  /**
   * Stops the clients. Fails if an acknowledged row is missing.
   * @param errors whether the clients may have seen errors
   */
  async stopAndCheck(errors: 'none' | 'allowed' = 'none'): Promise<void> {
    await this.untilAllWrite();
    for (const [name, output] of this.outputs) {
      await this.hosts.check(name, 'kill $(cat /run/writers.pid)');
      const { status, stdout, stderr } = await output;
      assert.equal(status, 0, stderr);
      const records = stdout
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line) as LoadRecord);
      const failures = records.filter((record) => record.kind === 'failure');
      if (errors === 'none') assert.deepEqual(failures, [], `clients on ${name} saw errors`);
      const acks = records.filter((record) => record.kind === 'ack');
      assert.notEqual(acks.length, 0);
      const ids = (await sql(this.hosts, name, `select id from ${tableOf(name)}`)).split('\n').map(Number);
      assert.deepEqual(lostAndDoubt(acks, failures, new Set(ids)).lost, [], `rows from ${name} are lost`);
    }
  }
}

/** The number of clients on each host. */
const clients = 2;

function tableOf(host: ReadmeHost): string {
  return `written_on_${host}`;
}

function runClients(hosts: Hosts, name: ReadmeHost): Promise<RunResult> {
  // This is only an upper limit: the test stops the clients earlier.
  const seconds = 1_800;
  const config: LoadConfig = {
    targets: [{ name, host: 'localhost', port: 6432, clients }],
    ...{ table: tableOf(name), seconds, rate: 10, statementTimeoutMs: 60_000 },
  };
  const command =
    'echo $$ >/run/writers.pid && exec env PGPASSFILE=/etc/pgcm/app.pgpass ' +
    `/usr/lib/pgcm/bin/node /root/writers.mjs '${JSON.stringify(config)}'`;
  return hosts.run(name, command, { timeoutMs: (seconds + 70) * 1_000 });
}
