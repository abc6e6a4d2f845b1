import type { MemberReport } from '../../../domain/cluster/coordination.js';
import type { Entitlement } from '../../../domain/replication/entitlement.js';
import { formatPosition } from '../../../domain/replication/wal-position.js';
import { formatDuration } from '../../../domain/spans.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import {
  awaitedRivals,
  donorAmong,
  HEARING_LIMIT,
  MOST_FAILED_CLAIMS,
  offerTo,
  type Contender,
  type Rival,
} from '../../decide/rivals.js';
import type { SharedState } from '../../shared.js';
import { UNKNOWN, type LocalView } from '../local-view.js';
import { longestWal, OwnEnd, type OwnEndOptions, type WalFigures, type WalHolder } from './own-end.js';

export interface WalContestOptions extends OwnEndOptions {
  readonly shared: Pick<SharedState, 'report' | 'failedClaims' | 'hearsEtcd' | 'coordination'>;
}

export interface ContestEntry extends WalHolder {
  /** Whether the primary was lost already when PostgreSQL was asked. Otherwise more commits may have come since. */
  readonly missesPrimary: boolean;
}

export interface ContestStanding extends WalFigures {
  /** For whom this member must wait if it may have lost WAL, as a text. Undefined if for nobody. */
  readonly awaited?: string | undefined;
  /** The member whose WAL it must then fetch. */
  readonly donor?: LocalView['donor'];
}

/** A sound start interrupts its reports of progress only between its steps. A member with more stretches keeps crashing, and beginning again. */
const MAX_STRETCHES = 5;

/** In other states, a member has no WAL to offer, or is too busy to say so. */
const OFFERING_STATES: readonly string[] = [UNKNOWN, 'remains', 'stopped', 'starting', 'standby'];

interface Heard {
  /** All that the member has said of its WAL. */
  readonly news: Set<string>;
  at: Milliseconds;
  showsProgress: boolean;
  stretches: number;
}

/** While there is no primary, the members tell each other where their WAL ends. See decide/rivals.ts. */
export class WalContest {
  readonly #options: WalContestOptions;
  readonly #own: OwnEnd;
  readonly #heard = new Map<string, Heard>();
  /** When this member last had a primary, or no etcd. */
  #beganAt: Milliseconds = monotonic();
  /** For each such donor, up to where its WAL was compared. */
  readonly #passedOver = new Map<string, bigint>();

  constructor(options: WalContestOptions) {
    this.#options = options;
    this.#own = new OwnEnd(options);
  }

  /** Call this if a donor's WAL does not continue this member's. */
  passOver({ name, after }: NonNullable<LocalView['donor']>): void {
    this.#passedOver.set(name, after.position);
  }

  look(record: Entitlement | undefined, entry: ContestEntry, signal: AbortSignal): ContestStanding {
    const { member, shared } = this.#options;
    if (!entry.missesPrimary || !shared.hearsEtcd) {
      this.#heard.clear();
      this.#beganAt = monotonic();
    }
    if (!entry.missesPrimary) {
      this.#own.forget();
      this.#passedOver.clear();
    }
    if (record === undefined) return {};
    const figures = entry.missesPrimary ? this.#own.look(record, entry, signal) : {};
    if (!record.entitled.has(member)) return figures;
    const own: Contender = {
      walEnd: figures.walEnd,
      isReady: entry.replay?.hasReadAll === true,
      wasPrimary: record.primary === member,
      quiet: this.#quiet(member, [record.timeline, figures.walEnd], shared.report(member)?.progress),
    };
    const awaited = awaitedRivals(own, this.#rivals(record, own, entry.replay !== undefined));
    const donor = donorAmong(own, awaited);
    const after = { timeline: record.timeline, position: own.walEnd ?? 0n };
    return {
      ...figures,
      awaited: awaited.map((one) => describe(one, own)).join('. ') || undefined,
      donor: donor && { name: donor.name, after },
    };
  }

  #rivals(record: Entitlement, own: Contender, runs: boolean): readonly Rival[] {
    const { member, shared } = this.#options;
    const { entitled, timeline, adopted } = record;
    // `pgcm adopt` gives up the commits of the others. After a failed promotion, the data may have left the timeline.
    const mayFetch = adopted !== timeline && shared.failedClaims(member) === 0;
    const listed = (shared.coordination?.members ?? []).map(({ name }) => name);
    // Answers that etcd loses can spoil three claims of a healthy member within seconds.
    const mayGiveUp = monotonic() - this.#beganAt >= HEARING_LIMIT;
    return [...new Set([...entitled.keys(), ...listed])].flatMap((name): readonly Rival[] => {
      if (name === member || (mayGiveUp && shared.failedClaims(name) >= MOST_FAILED_CLAIMS)) return [];
      const report = shared.report(name);
      const { walEnd, walOffer, walOfferFrom } = report?.record === timeline ? report : {};
      if (entitled.has(name) && walEnd !== 0n) {
        // Whatever has kept PostgreSQL stopped here, such as maintenance, may have done so there too.
        const quiet = this.#quiet(name, [timeline, walEnd, runs], report?.progress);
        return [{ name, kind: 'candidate', walEnd, quiet }];
      }
      // The difference may have been this member's own damage, before which its replay has ended since.
      const isPassedOver = own.walEnd !== undefined && this.#passedOver.get(name) === own.walEnd;
      if (!mayFetch || isPassedOver) return [];
      if (walOffer === undefined && !this.#willOffer(report)) return [];
      // A donor reads its files only when the figure of a candidate calls for it.
      const news = [timeline, walOffer, walOfferFrom, own.walEnd, longestWal(shared, record)];
      const offered = offerTo(own, walOffer, walOfferFrom);
      const isUseful = walOffer === undefined || this.#isReplayAwaited(record, name, walOffer);
      const quiet = this.#quiet(name, news, isUseful ? report?.progress : undefined);
      return [{ name, kind: 'donor', walEnd: offered, quiet }];
    });
  }

  /** A donor that has restarted sends only what it has replayed. With recovery_min_apply_delay, that can take hours. */
  #isReplayAwaited(record: Entitlement, donor: string, offer: bigint): boolean {
    const { shared } = this.#options;
    const { state, unfit } = shared.report(donor) ?? {};
    // Every member is unfit while it starts, but PostgreSQL delays nothing until it accepts connections.
    const mayBeDelayed = state === 'standby' && unfit !== undefined;
    return offer > longestWal(shared, record) && (!mayBeDelayed || record.entitled.has(donor));
  }

  /** Earlier builds make no offer. */
  #willOffer(report: MemberReport | undefined): boolean {
    const { member, shared } = this.#options;
    if (report === undefined || !OFFERING_STATES.includes(report.state)) return false;
    return report.build === (shared.report(member) ?? report).build;
  }

  /** For how long this member has said nothing new. */
  #quiet(
    name: string,
    figures: readonly (number | bigint | boolean | undefined)[],
    progress: string | undefined,
  ): Milliseconds {
    const heard = this.#heard.get(name) ?? { news: new Set(), at: 0, showsProgress: false, stretches: 0 };
    this.#heard.set(name, heard);
    // A member withdraws its progress whenever its PostgreSQL starts again.
    if (progress !== undefined && !heard.showsProgress) heard.stretches += 1;
    heard.showsProgress = progress !== undefined;
    const known = heard.news.size;
    heard.news.add(figures.join());
    if (progress !== undefined && heard.stretches <= MAX_STRETCHES) heard.news.add(progress);
    if (heard.news.size > known) heard.at = monotonic();
    return monotonic() - heard.at;
  }
}

function describe({ name, kind, walEnd }: Rival, own: Contender): string {
  if (walEnd === undefined && kind === 'donor') return `${name} may have more, and is reading its WAL`;
  if (walEnd === undefined)
    return `${name} may have more, and gets ${formatDuration(HEARING_LIMIT)} to report it, or as long as its start takes`;
  const here =
    own.isReady && own.walEnd !== undefined
      ? `only up to ${formatPosition(own.walEnd)}`
      : 'is still reading its own';
  const next =
    kind === 'donor' && own.isReady
      ? `. ${name} cannot be promoted, so the next primary fetches that WAL first`
      : '';
  return `${name} has WAL up to ${formatPosition(walEnd)}, and this member ${here}${next}`;
}
