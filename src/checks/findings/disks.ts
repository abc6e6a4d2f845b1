import { describeDisk, SLOW_WRITE } from '../../domain/checks/disk-health.js';
import type { MemberReport } from '../../domain/cluster/coordination.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';

const WAY_OUT = 'check the storage of this member, and run there: journalctl --dmesg; see docs/disks.md';

export function layoutFindings({ name, limits = [] }: MemberReport): readonly Finding[] {
  const wayOut = `to get the layout back, see docs/disks.md, and run: pgcm rebuild ${name}`;
  return limits
    .filter(({ isLoss }) => isLoss)
    .map(({ text }) => finding('layout-changed', name, text, wayOut));
}

/** Names the bad disks of a member. They come from its report, because a host with a hanging disk may answer nothing else. */
export function diskFindings({ name, disks = [] }: MemberReport): readonly Finding[] {
  return disks.flatMap((disk) => {
    if (disk.fault !== undefined) return finding('disk-fault', name, describeDisk(disk), WAY_OUT);
    return disk.usual < SLOW_WRITE ? [] : notice('disk-slow', name, describeDisk(disk), WAY_OUT);
  });
}
