import { valueOf, type Facts } from '../observe.js';
import { diskFindings, layoutFindings } from './disks.js';
import { accessCauses, cureOf } from '../../domain/checks/server-access.js';
import { finding, type Finding } from '../../domain/checks/finding.js';

/** Shows bad disks, why a primary that runs does not serve as it should, and why it has not given its role away. */
export function servingFindings({ coordination }: Pick<Facts, 'coordination'>): readonly Finding[] {
  const wayOut =
    'check the firewall, the MTU, listen_addresses, pg_hba.conf and the disk of this member; see "The primary cannot serve" in docs/troubleshooting.md';
  return (valueOf(coordination)?.reports ?? []).flatMap((report) => {
    const { name, unserved } = report;
    const disks = [...diskFindings(report), ...layoutFindings(report)];
    if (unserved === undefined) return disks;
    // A disk that is the cause is named only once.
    const cause = [...disks, ...Object.values(accessCauses)].find(({ text }) => unserved.startsWith(text));
    return [
      ...disks.filter((one) => one !== cause),
      finding('cannot-serve', name, unserved, cureOf(unserved, name) ?? cause?.wayOut ?? wayOut),
    ];
  });
}
