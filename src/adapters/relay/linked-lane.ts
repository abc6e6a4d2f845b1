import { describeError } from '../../domain/errors.js';
import type { LaneOrders, LaneState } from '../../domain/relay/control.js';
import {
  LANE_PORTS,
  POOLED_OFFSET,
  type LaneDetour,
  type LaneName,
  type LaneQueue,
  type LaneReport,
  type LaneRoute,
  type LaneServer,
  type RelayLane,
} from '../../domain/relay/lanes.js';
import type { Milliseconds } from '../../domain/time.js';
import { Latest } from '../../util/tasks/latest.js';
import { keepAliveOf, namesOfFiles, readLaneFiles, versionOfFiles } from './lane-files.js';
import type { RelayLink } from './relay-link.js';

/** For a survey, which can do without the sessions that stay in a transaction. */
const TRANSACTIONS: Milliseconds = 200;

const NOTHING: LaneReport = { sessions: [], pooled: [], isFull: false, carried: 0, closed: [] };

/** See `RelayLane`. */
export class LinkedLane implements RelayLane {
  readonly name: LaneName;
  readonly socket: LaneServer;
  readonly pooledPort: number;
  /** Why the relay cannot take this PgBouncer's way to PostgreSQL, or ''. */
  error = '';
  readonly #link: RelayLink;
  readonly #admin: string;
  /** What a new relay must be told. What an earlier proxy has ordered stays until this one knows better. */
  #wanted: LaneOrders = {};
  readonly #confirmed = new Latest<LaneState>({ servers: [], detours: [], isPaused: false, hasTls: false });
  #route: LaneRoute | undefined;
  #filesVersion = '';
  #reading: Promise<unknown> = Promise.resolve();

  /** @param admin the user of PgBouncer's console */
  constructor(name: LaneName, link: RelayLink, admin: string) {
    this.name = name;
    this.socket = { host: link.folder, port: LANE_PORTS[name] };
    this.pooledPort = LANE_PORTS[name] + POOLED_OFFSET;
    this.#link = link;
    this.#admin = admin;
    link.onConnect(async (call) => {
      // An order during the greeting would be lost if the link is down.
      for (let sent; sent !== this.#wanted;)
        this.#confirmed.set(await call(name, 'order', (sent = this.#wanted)));
    });
  }

  /** After an error of the files, the relay goes on with the earlier ones. */
  get isUsable(): boolean {
    return this.#link.state.value.kind !== 'down' && this.#confirmed.value.hasTls;
  }

  get servers(): readonly LaneServer[] {
    return this.#confirmed.value.servers;
  }

  get detours(): readonly LaneDetour[] {
    return this.#confirmed.value.detours;
  }

  get mostSessions(): number {
    return this.#route?.mostSessions ?? 0;
  }

  get isPaused(): boolean {
    return this.#confirmed.value.isPaused;
  }

  async plan(route: LaneRoute, signal: AbortSignal): Promise<void> {
    const before = this.#route;
    this.#route = route;
    // Until the relay has answered, nobody knows whether it can be used.
    if (before === undefined) await this.#order({}, signal);
    if (before === undefined || namesOfFiles(before.settings) !== namesOfFiles(route.settings))
      await this.refresh(signal);
  }

  /** Sends the certificates and the list of users, if they have changed. */
  refresh(signal: AbortSignal): Promise<void> {
    const reading = this.#reading.then(() => this.#refresh(signal));
    this.#reading = reading.catch(() => undefined);
    return reading;
  }

  async #refresh(signal: AbortSignal): Promise<void> {
    const settings = this.#route?.settings;
    if (settings === undefined) return;
    try {
      if ('%include' in settings)
        throw new Error('the template has an %include, which may change how TLS is verified');
      const version = await versionOfFiles(settings);
      if (version !== this.#filesVersion)
        await this.#order(await readLaneFiles(settings, this.#admin, signal), signal);
      [this.#filesVersion, this.error] = [version, ''];
    } catch (error) {
      if (signal.aborted) throw error;
      this.error = describeError(error);
    }
  }

  async apply(signal: AbortSignal): Promise<void> {
    if (this.#route === undefined) return;
    const { settings, ...route } = this.#route;
    const isForReaders = this.name === 'read-only';
    await this.#order({ ...route, isForReaders, keepAlive: keepAliveOf(settings) }, signal);
  }

  async pause(signal: AbortSignal): Promise<void> {
    if (this.#wanted.isPaused !== true || !this.isPaused) await this.#order({ isPaused: true }, signal);
  }

  async resume(signal: AbortSignal): Promise<void> {
    await this.#order({ isPaused: false }, signal);
  }

  async untilResumed(signal: AbortSignal): Promise<void> {
    while (this.isPaused && !signal.aborted) await this.#confirmed.changed(undefined, signal);
  }

  async settle(limit: Milliseconds, signal: AbortSignal): Promise<boolean> {
    return (await this.#link.ask(this.name, 'settle', { limit }, signal)) ?? true;
  }

  async survey(next: string | undefined, signal: AbortSignal): Promise<void> {
    await this.refresh(signal);
    const port = this.#route?.servers[0]?.port;
    const target = next === undefined || port === undefined ? undefined : { host: next, port };
    // A new target starts a survey by itself.
    if (target !== undefined) await this.#order({ next: [target] }, signal);
    await this.#link.ask(this.name, 'settle', { limit: TRANSACTIONS, surveys: target === undefined }, signal);
  }

  async dropNext(signal: AbortSignal): Promise<void> {
    if (this.#wanted.next?.length !== 0) await this.#order({ next: [] }, signal);
  }

  async report(signal: AbortSignal): Promise<LaneReport> {
    return (await this.#link.ask(this.name, 'report', {}, signal)) ?? NOTHING;
  }

  async queues(signal: AbortSignal): Promise<readonly LaneQueue[]> {
    return (await this.#link.ask(this.name, 'queues', {}, signal)) ?? [];
  }

  async #order(orders: LaneOrders, signal: AbortSignal): Promise<void> {
    this.#wanted = { ...this.#wanted, ...orders };
    const state = await this.#link.ask(this.name, 'order', orders, signal);
    this.#confirmed.set(state ?? { ...this.#confirmed.value, isPaused: false });
  }
}
