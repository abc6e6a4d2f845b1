import { stat } from 'node:fs/promises';
import { hostname } from 'node:os';
import { ConsoleClient, type ConsoleRow } from '../../adapters/pgbouncer/console-connection.js';
import { ifExists } from '../../util/files/if-exists.js';
import { installDropIn, startEndpoint } from '../programs/bouncer.js';
import { guardStep } from '../packaging/update.js';
import { pooledEndpoint } from '../programs/endpoints.js';
import { insist, type Step } from '../steps.js';
import type { System } from '../system.js';
import type { Closing } from './access.js';
import type { FileUpdate, UpdatePlan } from './plan.js';
import { mainPid, pooledConsole } from './running-bouncer.js';
import { replaceSiteFile } from './site-file.js';
import { parseTemplate } from './template-entries.js';

export interface Update {
  readonly plan: UpdatePlan;
  readonly closing: Pick<Closing, 'before' | 'after'>;
  readonly system: System;
  /** Receives what the administrator should read after the last step. */
  readonly note: (text: string) => void;
  readonly signal: AbortSignal;
}

const isChanged = ({ file, text }: FileUpdate): boolean => text !== file.text;

/** The steps of `pgcm update-setup`. None of them restarts a PgBouncer that runs. */
export async function updateSteps(given: Update): Promise<readonly Step[]> {
  const { plan, closing, system, note, signal } = given;
  const dropIn: Step = {
    what: 'update the drop-in of pgbouncer.service, without a restart',
    run: () => installDropIn(system),
  };
  const write = ({ file, text }: FileUpdate): Step => ({
    what: `update ${file.path}, and keep a copy`,
    run: async () => note(`The old ${file.path} is in ${await replaceSiteFile(system, file, text)}`),
  });
  const restart: Step = {
    what: 'restart pgcm proxy, which clients do not notice',
    run: async () => {
      await system.run('systemctl', ['restart', 'pgcm-proxy']);
    },
  };
  const files = [plan.template, plan.config].filter(isChanged);
  return [
    ...(plan.host === 'app' ? [] : [guardStep(system, note)]),
    dropIn,
    ...closing.before,
    ...files.map(write),
    ...(files.length > 0 || (await isProxyBehind(given)) ? [restart] : []),
    ...plan.endpoints.map((endpoint) => ({
      what: `make sure that the ${endpoint.name} endpoint runs on port ${endpoint.port}`,
      run: () => startEndpoint(system, endpoint, signal),
    })),
    { what: 'check that the pooled PgBouncer uses its settings', run: () => settle(given) },
    ...closing.after,
  ];
}

/** Whether the proxy has yet to use the files, because an earlier run was interrupted or the site has edited them. */
async function isProxyBehind({ plan, system }: Update): Promise<boolean> {
  for (const { unit } of plan.endpoints) if (!(await system.isActive(unit))) return true;
  const changedAt = async (path: string): Promise<number> => (await ifExists(stat(path)))?.mtimeMs ?? 0;
  return (
    (await changedAt(plan.template.file.path)) > (await changedAt(plan.options['pgbouncer-config-file']))
  );
}

/** Waits until the pooled PgBouncer has reloaded, and deals with the settings that a reload does not apply. */
async function settle({ plan: { options, template }, system, note, signal }: Update): Promise<void> {
  const pid = await mainPid(system, pooledEndpoint.unit);
  if (pid === undefined) {
    note(`pgbouncer.service does not run on ${hostname()}. To start it: systemctl start pgbouncer`);
    return;
  }
  const admin = new ConsoleClient(pooledConsole(options));
  const [before, after] = [numbersIn(template.file.text), numbersIn(template.text)];
  const isPending = ({ key, value, default: fallback }: ConsoleRow): boolean =>
    before.get(key) !== after.get(key) && Number(value) !== (after.get(key) ?? Number(fallback));
  let rows: readonly ConsoleRow[] = [];
  const hasReloaded = async (): Promise<boolean> => {
    rows = await admin.ask('SHOW CONFIG', signal);
    return !rows.some((row) => isPending(row) && row['changeable'] === 'yes');
  };
  const advice = 'Look at the logs: journalctl --unit pgcm-proxy --unit pgbouncer';
  await insist(`waiting until PgBouncer on ${hostname()} has reloaded`, 30_000, hasReloaded, advice, signal);
  const later = 'at the next restart of pgbouncer.service, which disconnects its clients';
  for (const { key } of rows.filter(isPending)) note(`The new ${String(key)} takes effect ${later}`);
}

/** The settings of a template that have a number as their value. */
function numbersIn(template: string): ReadonlyMap<unknown, number> {
  const settings = parseTemplate(template).entries.filter(({ section }) => section === 'pgbouncer');
  return new Map(
    settings.flatMap(({ text }) => {
      const [, key, value] = /^(\w+) = ([\d.]+)$/.exec(text) ?? [];
      return key === undefined ? [] : [[key, Number(value)]];
    }),
  );
}
