import { readTomlFile } from '../../config/files.js';
import { hostIn, parseAddress } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { isOwnAddress } from '../../adapters/etcd/client/endpoint.js';
import { lostHostText } from '../../operations/recovery/installed.js';
import { repairSteps } from '../../operations/recovery/repair-etcd.js';
import { survivalNote } from '../../setup/programs/etcd-members.js';
import { ownAddress } from '../../setup/host.js';
import { places } from '../../setup/places.js';
import { System } from '../../setup/system.js';
import type { Command } from '../context.js';
import { memberName } from '../../daemons/supervise/this-member.js';
import { isOwnEtcd } from '../../daemons/parts.js';
import { refusing, unfinished } from './commands.js';
import { requireRoot, runOrPlan } from '../setup/setup.js';
import { readAlarms } from '../../adapters/etcd/alarms.js';
import { awaitJobs, jobWaiter } from '../../setup/await-jobs.js';
import { connected } from '../connected.js';

export const run: Command<'repair-etcd'> = ({ config, signal, stdout, stderr }) =>
  refusing(stderr, async () => {
    requireRoot('repair-etcd');
    const [system, log] = [new System(signal), silentLog];
    if (!isOwnEtcd(config))
      throw new PgcmError(
        'refused',
        'pgcm repairs only an etcd that pgcm init has created. For your own etcd, use etcdctl',
      );
    if (!(await system.exists(places.caKey)))
      throw new PgcmError(
        'refused',
        'an application host runs no etcd. Run this command on a database host or a witness',
      );
    const lost = await lostHostText(log);
    if (lost !== undefined) throw new PgcmError('refused', lost);
    const configured = (await readTomlFile(places.config, signal)).table['member-address'];
    const before = typeof configured === 'string' ? configured : '';
    const wanted = config['member-address'];
    const other = config['etcd-endpoints'].map(hostIn).find((one) => one !== before);
    const address = parseAddress(
      wanted !== before || isOwnAddress(wanted) ? wanted : await ownAddress(other),
    );
    if (!isOwnAddress(address))
      throw new PgcmError('usage', `--member-address: this host does not have the address ${address}`);
    const host = { name: memberName(config), address };
    await connected({ config, log }, async (etcd) => {
      const waiter = jobWaiter(etcd, config['etcd-postgres-master-key'], stdout, signal);
      // During an alarm, or without a majority, no job can end.
      const isWritable = await readAlarms(etcd, signal).then(
        (alarms) => alarms.length === 0,
        () => false,
      );
      if (isWritable && !config['dry-run']) await awaitJobs(waiter, { kind: 'etcd-change', host: host.name });
      const steps = await repairSteps(etcd, { host, system, log, signal }, before);
      if (steps.length === 0)
        stdout.write(`There is nothing to repair on ${host.name}. For the other hosts, see: pgcm status\n`);
      else if (await runOrPlan(steps, config['dry-run'], stdout).catch(unfinished('repair-etcd', stderr)))
        stdout.write(`\n${await survivalNote(etcd, false, signal)}\n`);
    });
  });
