import { MEMBER_DEFAULTS } from '../../operations/spec.js';
import { findings, problems } from '../catalogue.js';
import type { ForeignText, Problem } from '../problem.js';
import type { Names } from './phrases.js';

const COPY_OR_CANCEL =
  'run with the same arguments as before: pgcm import copy URI. Or run: pgcm cancel import';

type Titled = { id: string; title: string; by: string };
type Stuck = Titled & { waitsFor: Problem | undefined };
type Imported = { source: string };

const stuck = ({ title, waitsFor }: Stuck, why: string): string =>
  `"${title}" is stuck, because ${why}${waitsFor ? `. It waits until ${waitsFor.text}` : ''}`;

const TEST_RECEIVER = 'check the receiver, and run there: pgcm notify test';

/** How far an import has come. */
// prettier-ignore
export const importStage = problems({
  'import-still-copies': (v: Imported) => [`the import from ${v.source} has not copied everything yet`,
    `If it has stopped, ${COPY_OR_CANCEL}`],
  'import-still-attached': (v: Imported) => [`the import from ${v.source} is cancelled, but pgcm still sends clients there`,
    'To end that, run: pgcm import detach'],
  'import-awaits-switch': (v: Imported) => [`the import from ${v.source} still sends clients there`,
    'Run pgcm import switch, or: pgcm cancel import'],
  'import-awaits-finish': (v: Imported) => [`the import from ${v.source} has switched to this cluster`,
    'When all is well, run: pgcm import finish'],
});

/** Operations, the settings of members, imports and notifications. */
// prettier-ignore
export const ofWork = findings({
  operation: {
    'operation-is-queued': (v: Titled) => [`"${v.title}" waits for another job. To cancel it, run: pgcm cancel ${v.id}`],
    'operation-is-scheduled': (v: Titled & { at: string }) => [`"${v.title}" is scheduled for ${v.at}, by ${v.by}. To cancel it, run: pgcm cancel ${v.id}`],
    'operation-is-running': (v: Titled) => [`"${v.title}" is running, for ${v.by}. To watch it, run: pgcm operations ${v.id}`],
    'upgrade-awaits-finish': (v: { from: number; to: number }, reserve) => [`${reserve === '' ? `the upgrade to PostgreSQL ${v.to} has left data behind` : `${reserve} keeps PostgreSQL ${v.from} as a reserve`}. When all is well, run: pgcm upgrade --finish`],
    'import-under-way': (v: { stage: Problem; unbound: Names; hasAuthority: boolean }) => {
      const warning = `. Warning: it goes on without channel binding on ${v.unbound.join(', ')}${v.hasAuthority ? '' : ', so the source is not verified there'}. See the source's pg_hba.conf`;
      return [`${v.stage.text}${v.unbound.length > 0 ? warning : ''}. ${v.stage.wayOut}`];
    },
  },
  'operation-stuck': {
    'operation-lacks-member': (v: Stuck, down) => [stuck(v, `pgcm supervise on ${down} is down`),
      `start ${down}. If it is lost for good, run: pgcm remove ${down}. To cancel the operation, run: pgcm cancel ${v.id}`],
    'operation-without-progress': (v: Stuck, members) => [stuck(v, 'it shows no progress'),
      `to see why, run on ${members || 'the members'}: journalctl -u pgcm-supervise. To cancel the operation, run: pgcm cancel ${v.id}`],
  },
  'import-stalled': { 'import-replication-fails': (v: { error: ForeignText; side: 'source' | 'cluster' }) => [v.error.text,
    v.side === 'cluster' ? 'pgcm import back --dry-run names the cause. See "Repair the way back" in the manual, or run: pgcm import finish'
      : `to cure the cause or have it named, ${COPY_OR_CANCEL}`] },
  'member-setting': {
    'member-set-to-maintenance': (_: undefined, name) => [`${name} is in maintenance. To end this, run: pgcm maintenance off ${name}`],
    'member-has-priority-0': (_: undefined, name) => [`${name} has priority 0, so it is never synchronous or promoted. To change this, run: pgcm member set ${name} priority=${MEMBER_DEFAULTS.priority}`],
    'alter-system-overrides': ({ setting }: { setting: string }, name) => [`on ${name}, ALTER SYSTEM overrides the value of ${setting} from pgcm config. Run there: ALTER SYSTEM RESET ${setting}. Then run: pgcm reload`],
  },
  'notify-off': { 'notify-off-since-restore': () => ['notifications are off, because this cluster was restored from backups',
    'run: pgcm notify setup URL. To do without them, run: pgcm notify off'] },
  'notify-failing': {
    'webhook-fails': (v: { error: ForeignText }) => [`notifications do not arrive: ${v.error.text}`, TEST_RECEIVER],
    'heartbeat-fails': (v: { error: ForeignText }) => [`the heartbeat does not arrive: ${v.error.text}`, TEST_RECEIVER],
    'notify-without-sender': () => ['no host sends notifications yet',
      'that is normal for some seconds after the setup; if it lasts, update pgcm, and see the log of pgcm supervise'],
  },
});
