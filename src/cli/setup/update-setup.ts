import { hostname } from 'node:os';
import { hasCode } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { openEtcd } from '../../daemons/parts.js';
import { rulesOfPrimary } from '../../daemons/proxy/rules.js';
import { readSecrets } from '../../setup/certificates/cluster-secrets.js';
import { md5Warning } from '../../setup/init/md5-roles.js';
import { places } from '../../setup/places.js';
import { etcdUpdateSteps } from '../../setup/etcd/steps.js';
import { planOwnRole } from '../../setup/roles/update-role.js';
import { describeSilence, isSilenceUnset } from '../../setup/silence.js';
import { runSteps } from '../../setup/steps.js';
import { System } from '../../setup/system.js';
import { planClosing, type Closing } from '../../setup/update/access.js';
import { planUpdate, type FileUpdate } from '../../setup/update/plan.js';
import { updateSteps } from '../../setup/update/steps.js';
import { requireRecentDaemons } from '../../setup/versions.js';
import { requireYes } from '../confirm.js';
import type { Command } from '../context.js';
import { asThisProxy, describeRefused } from '../roles/own-role.js';
import { resetEffects } from '../status/session-clients.js';
import { columns } from '../text/format.js';
import { ACCEPT_POOLING, whyStayPooled } from '../pool-mode/move-to-sessions.js';
import { howToConnect, requireRoot, showPlan } from './setup.js';

export const run: Command<'update-setup'> = async (context) => {
  const { config, flags, log, signal, stdout } = context;
  requireRoot('update-setup');
  const system = new System(signal);
  const notes: string[] = [];
  const note = (text: string): void => void notes.push(`${text}\n`);
  const ofEtcd = await etcdUpdateSteps({ system, log, note, signal });
  if (await system.exists(places.witness)) {
    if (config['dry-run']) showPlan(ofEtcd, stdout);
    else await runSteps(ofEtcd, stdout);
    if (!config['dry-run']) stdout.write(`${notes.join('')}${hostname()} is a witness, and is up to date.\n`);
    return 0;
  }
  const files = await planUpdate(system, whyStayPooled, signal);
  const askPrimary = async (): ReturnType<typeof rulesOfPrimary> => {
    const own = await openEtcd(files.options, silentLog);
    return rulesOfPrimary(own, files.options, signal).finally(() => own.close());
  };
  const etcd = await openEtcd(files.options, silentLog);
  const isUnset = await requireRecentDaemons(etcd, signal)
    .then(() => isSilenceUnset(etcd, files.options, signal))
    .finally(() => etcd.close());
  const closing = await planClosing({ plan: files, system, askPrimary, signal });
  const role = await planOwnRole(asThisProxy(files.options, system, signal), note);
  const { plan, obstacle = role.obstacle } = closing;
  const steps = [...(await updateSteps({ plan, closing, system, note, signal })), ...role.steps, ...ofEtcd];
  const reset = await resetEffects(plan.template, signal);
  const losses =
    describeLosses(closing) +
    describeRefused(role) +
    (files.template.staysPooled === true ? ACCEPT_POOLING : '');
  stdout.write([plan.template, plan.config].map(describe).join('') + reset.text + losses);
  if (isUnset && plan.host !== 'app') stdout.write(`${await describeSilence(hostname(), signal)}\n`);
  const stillOpen =
    obstacle && `${hostname()} is not closed yet: ${obstacle}. Then run this command here again.\n`;
  if (config['dry-run']) {
    showPlan(steps, stdout);
    stdout.write(stillOpen ?? '');
    return 0;
  }
  // In a configuration file, this option would confirm every future loss.
  if ((losses !== '' || reset.affectsClients) && !(config.yes && flags?.has('yes') === true))
    await requireYes(context);
  try {
    await runSteps(steps, stdout);
  } finally {
    // After a failure, the administrator needs the paths of the copies most.
    if (notes.length > 0) stdout.write(`\n${notes.join('')}`);
  }
  stdout.write(`\n${stillOpen ?? `${hostname()} is up to date.\n`}\n${await howToConnect(system, signal)}`);
  if (plan.host === 'app') return 0;
  const server = (await readSecrets(system))?.place ?? plan.options['postgres-port'];
  const warning = await md5Warning(system, server).catch((error: unknown) => {
    if (!hasCode(error, 'unavailable')) throw error;
    return '\nPostgreSQL does not answer on this host, so pgcm has not looked for roles with md5 passwords.\n';
  });
  stdout.write(warning);
  return 0;
};

function describe({ file, changed, kept }: FileUpdate): string {
  const lines = [...changed.map((one) => `  change  ${one}\n`), ...kept.map((one) => `  keep    ${one}\n`)];
  return `${file.path}\n${lines.join('') || '  nothing to change\n'}\n`;
}

/** Returns '' if no client is known, or likely, to lose its access. */
function describeLosses({ refused, affectsOthers }: Closing): string {
  const rows = refused.map(({ port, role, database, address, usesTls }) => [
    String(port),
    role,
    database || '(replication)',
    address ?? 'socket',
    usesTls ? 'yes' : 'no',
  ]);
  const distinct = [...new Map(rows.map((row) => [JSON.stringify(row), row])).values()];
  const table = columns(['PORT', 'ROLE', 'DATABASE', 'ADDRESS', 'TLS'], distinct);
  const here = `These clients of ${hostname()} stay connected, but their next login would be refused:

${table.map((line) => `  ${line}\n`).join('')}
Give them TLS (sslmode=require), or admit them first: pgcm config set hba='host DATABASE ROLE ADDRESS/32 scram-sha-256'

`;
  const others = `The endpoints of the other hosts copy this primary's rules, so they will refuse remote clients without TLS too.
To see those clients, run SHOW CLIENTS on each PgBouncer's console.

`;
  return (refused.length > 0 ? here : '') + (affectsOthers ? others : '');
}
