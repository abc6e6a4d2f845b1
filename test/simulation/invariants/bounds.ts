// When a standby may replace the primary, and when it must. The figures are those of docs/high-availability.md.
import { extraSilence } from '../../../src/domain/cluster/host-probe.js';
import { API_PORT } from '../fakes/api.js';
import { STATUS_INTERVAL, WAL_TIMEOUT } from '../fakes/postgres.js';
import { STARVED_FOR } from '../host-faults.js';
import { BACK_IN_ETCD, pgcmOn, type Spell, type Truth } from './truth.js';

/** The truth is sampled this often. */
export const SAMPLE = 25;

/** pgcm counts from the last probe that was answered, which is older than the fault. */
const PROBE = 100 + SAMPLE;
/** The control loop looks this often. pgcm follows one probe in two such spans. */
const LOOK = 500;
/** From a verdict to its claim in etcd, if every member answers at once. */
const CLAIM = 100;
/** A standby whose PostgreSQL has restarted waits 30 s for the others. */
const AFTER_RESTART = 40_000;
/** A primary whose pgcm has been stuck for this long must show new WAL. */
const STUCK = 20_000;
/** A report outlives the last run of its pgcm by this long. */
const LEASE = 10_000;
/** The next test write, and the ticks in which a disk is judged. */
const DISK_CHECK = 2_500;
/** pgcm counts a disk's hang in its own rounds, so that a pause of the host is none. A starved pgcm makes one in each run. */
export const STARVED_DISK_CHECK = 9 * STARVED_FOR;

/** The exceptions to the bounds. */
const LONGER = {
  /** pgcm on the primary is stuck, or its port is blocked. */
  withoutPgcm: 2_500,
  /** Another member answers slowly, and may be ahead in the order of promotion. */
  slowMember: 1_000 + 300,
  /** A host that rebooted has closed no connection. The stream ends with the standby's next status message. */
  afterReboot: STATUS_INTERVAL,
};

function limitsOf({ cluster: { config } }: Truth): { silence: number; hang: number; extra: number } {
  const silence = config['silence-timeout'].span;
  return { silence, hang: config['hang-timeout'].span, extra: extraSilence(silence) };
}

/** Whether the primary has crashed, or has been unreachable or unable to commit for the configured time. */
export function mayBeReplaced(truth: Truth): boolean {
  const { silence, hang, extra } = limitsOf(truth);
  const { hasCrashed, isUnreachable, hangs, cannotCommit, isShutOut, isPgcmSilent, writesNoWal } = truth;
  const cannotServe =
    Math.max(hangs.length, cannotCommit.length, isShutOut.length, truth.isFlooded.length) >=
    hang - LOOK - PROBE;
  // The one excuse: a standby cannot tell an idle primary whose pgcm is stuck from one whose disk blocks both.
  const looksBlocked =
    isPgcmSilent.length >= STUCK + extra - 2 * LOOK - PROBE && writesNoWal.length >= hang - LOOK;
  return hasCrashed.length >= 0 || isUnreachable.length >= silence - PROBE || cannotServe || looksBlocked;
}

/** isolation-timeout counts from etcd's last answer, which may be older than the fault. */
export function wasCutOff(truth: Truth): boolean {
  const limit = truth.cluster.config['isolation-timeout'].span + limitsOf(truth).extra;
  return truth.isLost.length >= limit - BACK_IN_ETCD;
}

/** Set if the standby, were it entitled, should have claimed the next timeline by now. */
export function whyOverdue(truth: Truth): string | undefined {
  const { silence, hang, extra } = limitsOf(truth);
  const { primary, standby, isLost, hasCrashed, hangs, isSteady } = truth;
  const fitFor = Math.min(truth.isUnfit.ago - BACK_IN_ETCD, truth.hasRestarted.ago - AFTER_RESTART);
  const overdue = (what: string, length: number, bound: number): string | undefined => {
    const allow = (exception: Spell, span: number): number => (exception.ago <= length + 2 * LOOK ? span : 0);
    const limit =
      bound +
      CLAIM +
      allow(truth.isOnlyPgcmSilent, LONGER.withoutPgcm) +
      allow(truth.waitsForOthers, LONGER.slowMember);
    return Math.min(length, fitFor) > limit
      ? `${what} for more than ${limit} ms, but ${standby.host.name} has not begun to replace it`
      : undefined;
  };
  const isFrozen = primary.postmaster?.process.state === 'frozen';
  const isStarved = primary.host.listeners.get(API_PORT)?.process.isStarved === true;
  // A starved pgcm keeps its report alive. It begins a test write in one run, and sees the timeout in a later one.
  const whileStarved = hang + (isFrozen ? STUCK + LEASE : STARVED_DISK_CHECK);
  const forHang = {
    runs: hang + DISK_CHECK,
    stuck: (isStarved ? whileStarved : Math.max(STUCK, hang)) + extra,
    // Then only the end of the stream shows a hang, and a hanging disk does not end it.
    down: isFrozen ? WAL_TIMEOUT + hang + 4 * LOOK : Infinity,
  }[pgcmOn(primary.host)];
  const forCrash = LOOK + (isLost.ago <= hasCrashed.length ? LONGER.afterReboot : 0);
  return (
    overdue("the primary's host is lost", isLost.length, silence + PROBE) ??
    overdue("the primary's PostgreSQL has crashed", Math.min(hasCrashed.length, isLost.ago), forCrash) ??
    overdue('the primary hangs', Math.min(hangs.length, isSteady.length), forHang)
  );
}

/** Whether the standby has a reason to make the proxies hold their clients. */
export function maySuspect(truth: Truth): boolean {
  const streams = truth.standby.postmaster?.receiver?.isStreaming === true;
  return streams && truth.getsNoWal.length >= limitsOf(truth).hang / 2 - 2 * LOOK;
}
