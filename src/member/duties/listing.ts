import { isDeepStrictEqual } from 'node:util';
import { keptProblem } from '../../domain/replication/lost-wal.js';
import type { Chore } from '../../util/tasks/chores.js';
import type { MemberOptions } from '../options.js';
import type { SharedState } from '../shared.js';

type Lister = Pick<MemberOptions, 'self' | 'wal' | 'coordination'>;

/** Writes this member's entry in the member list. Unlike its report, that stays while the host is off. */
export async function listMember({ self, wal, coordination }: Lister, signal: AbortSignal): Promise<void> {
  const keptCommits = keptProblem(await wal.kept.read());
  await coordination.list({ ...self, ...(keptCommits && { keptCommits }) }, signal);
}

export function listingChore(lister: Lister, shared: Pick<SharedState, 'member' | 'report'>): Chore {
  return {
    name: 'keeping the entry in the member list',
    async look(signal) {
      const [listed, report] = [shared.member(lister.self.name), shared.report(lister.self.name)];
      if (
        listed === undefined ||
        report === undefined ||
        isDeepStrictEqual(listed.keptCommits, report.keptCommits)
      )
        return;
      // The next round tries again.
      await listMember(lister, signal).catch(() => undefined);
    },
  };
}
