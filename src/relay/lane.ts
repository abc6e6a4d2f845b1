import { createSecureContext } from 'node:tls';
import type { LaneOrders, LaneState } from '../domain/relay/control.js';
import type { Milliseconds } from '../domain/time.js';
import type { RelayOrders } from './orders.js';
import { SessionRelay } from './relay.js';
import type { RelayTls } from './wire/connect.js';

/** The longest time that a timer of Node.js takes. */
const NEVER: Milliseconds = 2 ** 31 - 1;
const PATIENCE: Milliseconds = 15_000;

/** Turns the proxy's orders for one endpoint into those of its `SessionRelay`. */
export class OrderedLane {
  readonly relay = new SessionRelay();
  /** All that new sessions need. It has no password. */
  lasting: LaneOrders = {};

  obey({ secrets, isPaused, next, ...lasting }: LaneOrders): LaneState {
    const { isForReaders, tls, ...same } = lasting;
    const orders: RelayOrders = {
      ...this.relay.orders,
      ...same,
      patience: PATIENCE,
      leavesSlots: true,
      // A former primary takes no more commits. A standby that stops ends its sessions by itself.
      ...(isForReaders !== undefined && { needsPrimary: !isForReaders, drainFor: isForReaders ? NEVER : 0 }),
      ...(tls && { tls: { mode: tls.mode as RelayTls['mode'], context: createSecureContext(tls) } }),
      ...(secrets && { secrets: new Map(secrets) }),
      ...(isPaused !== undefined && { pauseFor: isPaused ? NEVER : undefined }),
      ...(next && { next: next[0] }),
    };
    this.lasting = { ...this.lasting, ...lasting };
    this.relay.obey(orders);
    const { servers, detours = [] } = orders;
    return { servers, detours, isPaused: this.relay.isPaused, hasTls: this.lasting.tls !== undefined };
  }

  /** Ends what only a running proxy would end: a pause, and the logins for a move. */
  goOnAlone(): void {
    this.obey({ isPaused: false, next: [] });
  }
}
