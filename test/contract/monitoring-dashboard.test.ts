import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { packageFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import { textOf } from '../support/manual.js';
import { monitoredCluster, type MonitoredCluster } from './monitored-cluster.js';
import { becomeServerUser, freePort, serverFolder, ServerProcess } from './server-process.js';

// Without systemd, PgBouncer has no control group. The test's root is a temporary overlay, so only it sees this one.
const UNIT = '/sys/fs/cgroup/system.slice/pgbouncer.service';
mkdirSync(UNIT, { recursive: true });
writeFileSync(join(UNIT, 'cpu.stat'), 'usage_usec 1000\n');
becomeServerUser();

export const needsPackages = 'test/contract/monitoring.txt';

interface Dashboard {
  readonly templating: { readonly list: readonly { readonly name: string; readonly query: string }[] };
  readonly panels: readonly {
    readonly title: string;
    readonly targets?: readonly { readonly expr: string; readonly legendFormat: string }[];
  }[];
}

interface Sample {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [number, string];
}

const dashboard = JSON.parse(textOf('monitoring/dashboard.json')) as Dashboard;
const queries = dashboard.panels.flatMap(({ title, targets = [] }) =>
  targets.map((one) => ({ title, ...one })),
);

/** The members share one machine, so each has its own paths in archive_command. */
const ALWAYS = ['PgcmSettingsDiffer'];

describe('the dashboard and the alerts, with a Prometheus that scrapes a real cluster', () => {
  let monitored: MonitoredCluster, prometheus: ServerProcess, url: string;
  const folder = serverFolder('prometheus', '/dev/shm');

  before(async () => {
    monitored = await monitoredCluster();
    const config = {
      global: { scrape_interval: '2s', evaluation_interval: '2s' },
      rule_files: [packageFile('monitoring/alerts.yml')],
      scrape_configs: [{ job_name: 'pgcm', static_configs: [{ targets: monitored.targets }] }],
    };
    writeFileSync(join(folder.path, 'config.yml'), JSON.stringify(config));
    const address = `127.0.0.1:${await freePort()}`;
    url = `http://${address}`;
    prometheus = new ServerProcess('prometheus', [
      ...[`--config.file=${folder.path}/config.yml`, `--storage.tsdb.path=${folder.path}/data`],
      `--web.listen-address=${address}`,
    ]);
    await becomes(true, async () => (await fetch(`${url}/-/ready`).catch(() => undefined))?.ok);
    await becomes(4, async () => (await query('up == 1')).length);
  });
  after(async () => {
    await prometheus.end('SIGKILL');
    await monitored.remove();
    folder.remove();
  });

  async function ask<T>(path: string, parameters: Readonly<Record<string, string>> = {}): Promise<T> {
    const answer = await fetch(`${url}/api/v1/${path}?${new URLSearchParams(parameters).toString()}`);
    const text = await answer.text();
    assert.ok(answer.ok, `${JSON.stringify(parameters)}: ${text}`);
    return (JSON.parse(text) as { readonly data: T }).data;
  }
  const query = async (expr: string): Promise<readonly Sample[]> =>
    (await ask<{ readonly result: readonly Sample[] }>('query', { query: expr.replaceAll('$job', 'pgcm') }))
      .result;
  const panel = (name: string): Promise<readonly Sample[]> =>
    query(queries.find(({ title }) => title === name)?.expr ?? assert.fail(name));
  const values = async (name: string): Promise<readonly string[]> =>
    (await panel(name)).map(({ value }) => value[1]).sort();
  /** Includes the alerts that have not lasted long enough to fire. */
  const alerts = async (): Promise<readonly unknown[]> =>
    (await query('group by (alertname) (ALERTS)')).map(({ metric }) => metric['alertname']).sort();

  async function becomes(expected: unknown, read: () => Promise<unknown>): Promise<void> {
    const isThere = async (): Promise<boolean> => isDeepStrictEqual(await read(), expected);
    await eventually(isThere, { limit: 120_000, every: 1_000 }).catch(async (error: unknown) => {
      assert.deepEqual(await read(), expected);
      throw error;
    });
  }

  it('finds the cluster for the variable of the dashboard', async () => {
    const variable = dashboard.templating.list.find(({ name }) => name === 'job')?.query ?? '';
    const [, metric = '', label = ''] =
      /^label_values\((\w+), (\w+)\)$/.exec(variable) ?? assert.fail(variable);
    assert.deepEqual(await ask(`label/${label}/values`, { 'match[]': metric }), ['pgcm']);
  });

  it('gets data for every query, with the labels that its legend needs', async (t) => {
    mkdirSync(join(folder.path, 'backups'));
    for (const command of [['backup', 'setup', join(folder.path, 'backups')], ['failover']]) {
      const { status, stdout, stderr } = await (await monitored.cluster.primary()).pgcm(...command);
      assert.equal(status, 0, stdout + stderr);
    }
    // The panels of databases and of PgBouncer's processor are empty without a client.
    const client = await monitored.bouncer.connect('app');
    t.after(() => client.end());
    await client.query('SELECT 1');
    assert.ok(queries.length > 20);
    await becomes([], async () => {
      const lacking: string[] = [];
      for (const { expr, legendFormat } of queries) {
        const labels = [...legendFormat.matchAll(/{{(\w+)}}/g)].map(([, label = '']) => label);
        const samples = await query(expr);
        const isNamed = samples.every(({ metric }) => labels.every((label) => label in metric));
        if (samples.length === 0 || !isNamed) lacking.push(expr);
      }
      return lacking;
    });
  });

  it('shows a healthy cluster, and raises no alert for the switchover', async () => {
    const { address } = await monitored.cluster.primary();
    await becomes([`${address}:8632`], async () =>
      (await panel('Primary')).map(({ metric }) => metric['instance']),
    );
    await becomes(['1', '1', '2'], () => values('Roles'));
    await becomes(['1'], () => values('Standbys that can be promoted'));
    await becomes(ALWAYS, alerts);
    const { groups } = await ask<{ groups: readonly { rules: readonly { health: string }[] }[] }>('rules');
    assert.deepEqual([...new Set(groups.flatMap(({ rules }) => rules.map(({ health }) => health)))], ['ok']);
  });

  it('shows the loss of the primary, and raises the alerts for it', async () => {
    await (await monitored.cluster.primary()).crash();
    await becomes(['1'], () => values('Daemons down'));
    await becomes(['PgcmDown', 'PgcmFailover', 'PgcmFinding', ...ALWAYS], alerts);
    await becomes(['member-down', 'no-answer'], async () =>
      (await query('ALERTS{alertname="PgcmFinding"}')).map(({ metric }) => metric['kind']).sort(),
    );
  });
});
