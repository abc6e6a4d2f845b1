import { leaveSteps } from '../setup/leave.js';
import { runSteps } from '../setup/steps.js';
import { System } from '../setup/system.js';
import { externalEtcdSettings } from '../setup/external-etcd.js';
import type { Command } from './context.js';
import { openEtcd } from './parts.js';
import { memberName } from './native.js';
import { requireRoot, showPlan, silentLog } from './setup.js';

export const run: Command<'leave'> = async ({ config, signal, stdout }) => {
  requireRoot('leave');
  const name = memberName(config);
  const etcd = await openEtcd(config, silentLog);
  const isExternalEtcd = externalEtcdSettings(config) !== undefined;
  const data = config['postgres-data-dir'];
  try {
    const steps = leaveSteps(
      { name, etcd, isExternalEtcd, log: silentLog, signal },
      data,
      new System(signal),
    );
    if (config['dry-run']) {
      stdout.write(`pgcm would remove ${name} from the cluster:\n\n`);
      showPlan(steps, stdout);
      return 0;
    }
    await runSteps(steps, stdout);
  } finally {
    etcd.close();
  }
  const rest =
    data === ''
      ? `To revoke the certificate of ${name}, and to free its name, run this on a database host: pgcm remove ${name}`
      : `The data of ${name} is still in ${data}.`;
  stdout.write(`\n${name} no longer belongs to the cluster. ${rest}\n`);
  return 0;
};
