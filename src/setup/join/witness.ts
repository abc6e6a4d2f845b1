import { PgcmError } from '../../domain/errors.js';
import { clientUrl, etcdAccess, witnessConfig } from '../programs/configuration.js';
import { stopDebiansEtcd, withEtcd } from '../programs/etcd.js';
import { joinEtcd, survivalNote } from '../programs/etcd-members.js';
import { installedPostgres } from '../host.js';
import { signOwnCertificate } from '../certificates/identity.js';
import { requireRecentDaemons } from '../versions.js';
import { askToJoin, requireEtcd, type JoinOptions } from './join.js';
import { databaseAnswer } from './join-protocol.js';
import { handOverEtcd } from '../leave/leave-etcd.js';
import { turnOff } from '../leave/leave-host.js';
import type { LeaveOptions } from '../leave/leave-options.js';
import { leaveEtcd } from '../leave/leave.js';
import { places } from '../places.js';
import type { Step } from '../steps.js';
import { worldReadable, type System } from '../system.js';
import { requireOpenPorts } from '../packaging/host-rules.js';

/** A witness runs only etcd, so that two database hosts survive the loss of one host. */

/**
 * The steps of `pgcm join --witness`.
 * @param note receives a sentence for the end of the output
 */
export function witnessSteps(given: JoinOptions, note: (text: string) => void): readonly Step[] {
  const { via, host, system, signal, externalEtcd } = given;
  if (externalEtcd !== undefined)
    throw new PgcmError('usage', 'a cluster with your own etcd needs no witness');
  let endpoints: readonly string[] = [];
  return [
    {
      what: `ask ${via} to admit this host`,
      run: async () => {
        const etcd = await requireEtcd(system);
        await requireOpenPorts(system, host, { hasEtcd: true });
        const request = { kind: 'database', isWitness: true, postgres: await installedPostgres(), etcd };
        const answer = await askToJoin(given, request, databaseAnswer);
        ({ endpoints } = answer);
        await signOwnCertificate(system, { cert: answer.authority, key: answer.authorityKey }, host, signal);
        await system.write(places.witness, '', worldReadable);
        const all = [...new Set([...endpoints, clientUrl(host.address)])];
        await system.create(places.config, witnessConfig(host, etcdAccess(all)), worldReadable);
      },
    },
    {
      what: 'add this host to etcd, which remembers who the primary is',
      run: async () => {
        await withEtcd(endpoints, given, (etcd) => requireRecentDaemons(etcd, signal));
        await stopDebiansEtcd(system);
        if (!(await withEtcd(endpoints, given, (etcd) => joinEtcd(etcd, given)))) {
          const why = 'etcd already has three members, so the cluster needs no witness';
          throw new PgcmError('refused', `${why}. To remove what pgcm has put on this host, run: pgcm leave`);
        }
        note(await withEtcd(endpoints, given, (etcd) => survivalNote(etcd, false, signal)));
        await system.enable('pgcm-renew.timer');
      },
    },
  ];
}

export function witnessLeaveSteps(given: LeaveOptions, system: System): readonly Step[] {
  return [
    { what: 'check that the cluster works without this host', run: () => handOverEtcd(given, system) },
    {
      what: 'remove this host from etcd',
      run: async () => {
        await turnOff(system, 'pgcm-renew.timer');
        await system.run('systemctl', ['stop', 'pgcm-upkeep']);
        await leaveEtcd(given, system);
      },
    },
    {
      what: 'delete the certificate and the configuration of this host',
      run: async () => {
        await system.removeFolders(['/etc/pgcm']);
      },
    },
  ];
}
