import { ControlLoop } from '../act/control-loop.js';
import type { PromotionOptions } from '../act/promotion.js';
import { RestartInPlace } from '../act/restart-in-place.js';
import type { Acting } from './acting.js';
import type { Common } from './common.js';
import type { Observing } from './observing.js';

/** The control loop, and what it needs for a promotion. */
export interface Deciding {
  readonly loop: ControlLoop;
  readonly promotion: PromotionOptions;
}

export function decidingParts(
  { options, member, shared, news, log }: Common,
  { handover, readers, settings, upgrading, orders, chronicle }: Acting,
  { observer, peers, host, opinion, promotion: own }: Observing,
): Deciding {
  const { server, replication, record: store, director, onIteration } = options;
  const promotion: PromotionOptions = {
    member,
    store,
    server,
    replication,
    get strict() {
      return shared.syncPolicy.strict ?? options.strict;
    },
    lowersLimits: () => orders?.lowersLimits === true,
    // Ask the members which entitlement record they saw last. Skip the primary if its host is unreachable, because
    // waiting for its answer would delay the promotion.
    seen: (signal, isHandover) =>
      isHandover
        ? Promise.resolve(peers.lastSeen)
        : peers.allSeen(signal, host.state === 'silent' ? shared.trusted?.primary : undefined),
    hasReturned: () => {
      const { primary = member, timeline } = shared.trusted ?? {};
      const works = primary !== member && shared.report(primary)?.primaryOf === timeline;
      const answers = host.state === 'answers' || opinion.isAnswered;
      return director === undefined && works && answers && observer.verdict?.state !== 'lost';
    },
    isProven: () => observer.proof.isProven,
    latest: () => shared.record,
    onPromoted: (timeline) => own.note(timeline),
    onWritten: (reading) => {
      shared.see(reading);
      news.written.tell(reading);
    },
  };
  const { onWritten } = promotion;
  const inPlace = new RestartInPlace({ member, shared, store, onWritten, postgres: server.stoppedPrimary });
  const loop = new ControlLoop({
    member,
    shared,
    observer,
    server,
    settings,
    store,
    promotion,
    handover,
    inPlace,
    readers,
    log,
    director,
    orders,
    chronicle,
    upgrading,
    onIteration,
    backups: options.backups.local,
    onReport: (...report) => news.reported.tell(report),
  });
  news.changed.add(() => loop.wake());
  news.decisionDue.add(() => loop.wake());
  return { loop, promotion };
}
