import type { ExplainedGroup, Explanation } from '../../domain/checks/explanation.js';
import type { FindingKind } from '../../domain/checks/finding-kinds.js';
import { managerGroups } from '../../managers/explained.js';
import { clusterGroup } from './cluster.js';
import { healthGroup } from './health.js';
import { lossesGroup } from './losses.js';
import { nodesGroup } from './nodes.js';
import { proxiesGroup } from './proxies.js';
import { replicationGroup } from './replication.js';

const all = [
  clusterGroup,
  replicationGroup,
  healthGroup,
  lossesGroup,
  nodesGroup,
  proxiesGroup,
  ...managerGroups,
] as const;

type KindsOf<Group> = Group extends { readonly kinds: infer Kinds } ? keyof Kinds : never;
type Unexplained = Exclude<FindingKind, KindsOf<(typeof all)[number]>>;

/** If a kind of finding is in no group, the type checker refuses this assignment, and names that kind. */
export const explainedGroups: [Unexplained] extends [never]
  ? readonly ExplainedGroup[]
  : { needsExplanation: Unexplained } = all;

export const explanations: ReadonlyMap<string, Explanation> = new Map(
  explainedGroups.flatMap(({ kinds }) => Object.entries(kinds)),
);

/** The alerts of monitoring/alerts.yml, and the findings that `pgcm status` shows for the same fault. */
export const alertKinds: Readonly<Record<string, readonly FindingKind[]>> = {
  PgcmNoPrimary: ['no-primary'],
  PgcmTwoPrimaries: ['two-primaries'],
  PgcmNoSyncStandby: ['no-sync-standby', 'replay-lag'],
  PgcmMemberDown: ['member-down'],
  PgcmProxyAstray: ['stale-proxy'],
  PgcmConstraintLeft: ['leftover-move'],
  PgcmHoldOver: ['no-primary'],
  PgcmPauseEndless: ['leftover-pause'],
  PgcmSourceSilent: ['etcd-silent', 'manager-silent'],
  PgcmCommitsBlocked: ['commits-wait', 'read-only'],
  PgcmFailoverEndangered: ['replay-lag', 'replay-paused', 'config-error'],
  PgcmDiskFull: ['disk-full'],
  PgcmDiskBad: ['disk-fault', 'disk-slow'],
  PgcmArchiveBehind: ['archive-failing', 'archive-slow'],
  PgcmBackupProblem: ['backup'],
  PgcmSlotBehind: ['slot'],
  PgcmWraparound: ['wraparound', 'wraparound-stop'],
  PgcmSettingsDiffer: ['settings-differ', 'pending-restart'],
  PgcmCertificateExpires: ['certificate'],
  PgcmClusterCertificateExpires: ['certificate'],
  PgcmRestartPending: ['old-code'],
  PgcmProgramMixed: ['mixed-program'],
  PgcmSortOrderDiffers: ['sort-order', 'stale-indexes'],
  PgcmConnectionsScarce: ['connections-used'],
  PgcmClientsWait: ['clients-wait'],
  PgcmDown: ['no-answer', 'vanished-proxy'],
};
