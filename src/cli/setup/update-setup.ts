import { hostname } from 'node:os';
import { hasCode } from '../../domain/errors.js';
import { readSecrets } from '../../setup/certificates/cluster-secrets.js';
import { md5Warning } from '../../setup/init/md5-roles.js';
import { places } from '../../setup/places.js';
import { etcdUpdateSteps } from '../../setup/programs/etcd-steps.js';
import { runSteps } from '../../setup/steps.js';
import { System } from '../../setup/system.js';
import { planUpdate, type FileUpdate } from '../../setup/update/plan.js';
import { updateSteps } from '../../setup/update/steps.js';
import type { Command } from '../context.js';
import { resetEffects } from '../status/session-clients.js';
import { howToConnect, requireRoot, showPlan } from './setup.js';

export const run: Command<'update-setup'> = async ({ config, log, signal, stdout }) => {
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
  const plan = await planUpdate(system, signal);
  const steps = [...(await updateSteps({ plan, system, note, signal })), ...ofEtcd];
  stdout.write([plan.template, plan.config].map(describe).join(''));
  const reset = await resetEffects(plan.template, signal);
  stdout.write(reset.text);
  if (config['dry-run']) {
    showPlan(steps, stdout);
    return 0;
  }
  try {
    await runSteps(steps, stdout);
  } finally {
    // After a failure, the administrator needs the paths of the copies most.
    if (notes.length > 0) stdout.write(`\n${notes.join('')}`);
  }
  stdout.write(`\n${hostname()} is up to date.\n\n${await howToConnect(system, signal)}`);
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
