import type { Finding } from '../../domain/cluster/switchover.js';
import { valueOf, type Facts } from '../observe.js';
import { diskFindings } from './disks.js';
import { forbids } from './finding.js';

/** Shows bad disks, why a primary that runs does not serve as it should, and why it has not given its role away. */
export function servingFindings({ coordination }: Pick<Facts, 'coordination'>): readonly Finding[] {
  const wayOut =
    'check the firewall, listen_addresses, pg_hba.conf and the disk of this member; see "The primary cannot serve" in docs/troubleshooting.md';
  return (valueOf(coordination)?.reports ?? []).flatMap((report) => [
    ...diskFindings(report),
    ...(report.unserved === undefined ? [] : [forbids('cannot-serve', report.name, report.unserved, wayOut)]),
  ]);
}
