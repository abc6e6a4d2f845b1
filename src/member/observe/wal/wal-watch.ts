import type { Entitlement } from '../../../domain/replication/entitlement.js';
import type { LocalAnswer } from '../../../domain/replication/local-role.js';
import { keptProblem, type KeptCommits } from '../../../domain/replication/lost-wal.js';
import type { MemberWal } from '../../../domain/replication/own-wal.js';
import type { Server } from '../../../domain/server.js';
import type { SharedState } from '../../shared.js';
import type { LocalView } from '../local-view.js';
import { WalContest } from './contest.js';
import { OwnCommits } from './own-commits.js';
import type { ReplaySighting, WalFigures } from './own-end.js';
import { WalProof } from './proof.js';

export interface WalWatchOptions {
  readonly member: string;
  readonly shared: SharedState;
  readonly server: Pick<Server, 'run' | 'hasWal'>;
  readonly wal: MemberWal;
  readonly onChange: () => void;
}

export interface WalSighting {
  readonly record: Entitlement | undefined;
  readonly local: LocalView;
  readonly answer: LocalAnswer | undefined;
  /** See `ServerState`. */
  readonly isGuarded: boolean;
  /** Whether this member must not be promoted, whatever WAL it has. */
  readonly isBarred: boolean;
  readonly isConfirmed: boolean;
  readonly isUpgrading: boolean;
  /** See `ContestEntry`. */
  readonly missesPrimary: boolean;
}

export interface WalStanding {
  /** See `View`. */
  readonly isPromotable: boolean;
  readonly mayLackWal: boolean;
  readonly isUncompared: boolean;
  readonly kept: KeptCommits | undefined;
  /** See `OwnCommits.needsCopy`. */
  readonly needsCopy: boolean;
  readonly advice: string | undefined;
  readonly local: Pick<LocalView, keyof WalFigures | 'donor' | 'keptCommits' | 'isInDoubt'>;
}

/** Finds out whether this member's WAL allows its promotion, and what it tells the others about that WAL. */
export class WalWatch {
  readonly proof: WalProof;
  readonly commits: OwnCommits;
  readonly contest: WalContest;
  readonly #options: WalWatchOptions;

  constructor(options: WalWatchOptions) {
    this.#options = options;
    this.proof = new WalProof(options);
    this.commits = new OwnCommits(options.wal, options.member);
    this.contest = new WalContest(options);
  }

  async look(sighting: WalSighting, signal: AbortSignal): Promise<WalStanding> {
    const { shared, server } = this.#options;
    const { record, local, answer, isGuarded, isBarred, isUpgrading, missesPrimary } = sighting;
    const isEligible = !isBarred && isGuarded && (await this.#hasReachedEntry(sighting, signal));
    const run = isUpgrading ? undefined : server.run;
    if (isUpgrading) this.proof.expectStop();
    const isConfirmed = sighting.isConfirmed && answer !== undefined;
    await this.proof.see({ run, position: answer?.position, isConfirmed, streams: local.streams });
    const kept = await this.commits.kept();
    if (record !== undefined && !isUpgrading)
      this.commits.see(record, {
        isOnTimeline: sighting.isConfirmed || (local.streams && local.received === record.timeline),
        isGuided: isGuarded && (local.state === 'standby' || local.state === 'starting'),
      });
    const isUncompared = this.commits.isUncompared(record);

    const replay = replayOf(run, sighting);
    // If pgcm has not started this PostgreSQL, it is about to restart it.
    const mayBecomeEligible = !isGuarded || (!isBarred && replay?.hasReadAll === false);
    const couldServe = (isEligible || mayBecomeEligible) && !shared.own.maintenance;
    const mayOffer =
      missesPrimary && kept === undefined && !isUncompared && !(await this.commits.isEarlierData());
    const entry = { replay, couldServe, mayOffer, missesPrimary };
    const { awaited, donor, ...figures } = this.contest.look(record, entry, signal);

    const isUnproven = !this.proof.isProven;
    const mayLackWal = isEligible && isUnproven && awaited !== undefined;
    const isPromotable = isEligible && !mayLackWal;
    const isUp = local.state === 'standby' || local.recovery === 'waits';
    const isInDoubt = isUp && isUnproven && !isPromotable;
    const keptCommits = keptProblem(kept);
    return {
      isPromotable,
      mayLackWal,
      isUncompared,
      kept,
      needsCopy: kept !== undefined && (await this.commits.needsCopy(record)),
      advice: keptCommits?.text ?? (mayLackWal && missesPrimary ? awaited : undefined),
      local: { ...figures, keptCommits, isInDoubt, donor: mayLackWal ? donor : undefined },
    };
  }

  /**
   * The record lists each entitled member with a WAL position. A member whose disk was restored from a backup can be
   * behind that position, and lack acknowledged commits.
   */
  async #hasReachedEntry({ record, local, answer }: WalSighting, signal: AbortSignal): Promise<boolean> {
    const position = record?.entitled.get(this.#options.member);
    if (position === undefined) return false;
    if (local.recovery === 'waits') return this.#options.server.hasWal(position, signal);
    return answer?.inRecovery === true && answer.position >= position;
  }
}

function replayOf(run: string | undefined, { local, answer }: WalSighting): ReplaySighting | undefined {
  const { recovery = 'none' } = local;
  if (answer === undefined && recovery === 'none') return undefined;
  const hasReadAll = answer === undefined ? recovery === 'waits' : answer.readsOwnWal !== true;
  return { run, hasReadAll, position: answer?.position, replayed: answer?.replayed };
}
