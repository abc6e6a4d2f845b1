import { valueOf, type Facts } from '../observe.js';
import { diskFindings, layoutFindings } from './disks.js';
import type { Finding } from '../../domain/checks/finding.js';
import { memberFinding } from '../../domain/problems/members/findings.js';
import { reported } from '../../domain/problems/members/reports.js';

/** Shows bad disks, why a primary that runs does not serve as it should, and why it has not given its role away. */
export function servingFindings({ coordination }: Pick<Facts, 'coordination'>): readonly Finding[] {
  return (valueOf(coordination)?.reports ?? []).flatMap((report) => {
    const { name, unserved: why, disks = [] } = report;
    // A disk that is the cause is named only once.
    const blamed = disks.filter(
      ({ path }) => reported.is(why, 'member-disk-bad') && why.values.path === path,
    );
    const [disk] = diskFindings({ ...report, disks: blamed });
    const cause = reported.is(why, 'primary-fails-logins') ? why.values.cause : undefined;
    return [
      ...diskFindings({ ...report, disks: disks.filter((one) => !blamed.includes(one)) }),
      ...layoutFindings(report),
      ...(why === undefined ? [] : [memberFinding('primary-cannot-serve', name, { why, cause, disk })]),
    ];
  });
}
