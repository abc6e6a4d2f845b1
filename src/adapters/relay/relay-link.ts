import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import type { RelayCalls, RelayReply } from '../../domain/relay/control.js';
import { CONTROL_SOCKET, type LaneName } from '../../domain/relay/lanes.js';
import type { Milliseconds } from '../../domain/time.js';
import { unlessThrown } from '../../util/outcomes.js';
import { Latest } from '../../util/tasks/latest.js';
import { monotonic } from '../../util/time/clock.js';
import { abortError, runWithDeadline, sleep } from '../../util/time/deadline.js';
import { backoffDelay } from '../../util/time/retry.js';

export interface RelayLinkOptions {
  /** Has the relay's sockets. */
  readonly folder: string;
  /** The id of this build. */
  readonly build: string;
  /** A relay counts as down once it has been gone for this long. A restart takes less. */
  readonly patience?: Milliseconds;
}

type Call = <C extends keyof RelayCalls>(
  lane: LaneName,
  call: C,
  given: RelayCalls[C][0],
) => Promise<RelayCalls[C][1]>;

/** `down` has the reason. */
type LinkState = { readonly kind: 'connecting' } | { readonly kind: 'up'; readonly call: Call } | LinkDown;
type LinkDown = { readonly kind: 'down'; readonly error: string; readonly isAbsent: boolean };

const RETRY = { min: 50, max: 3_000 };

/** A silent relay may only be starved, and still have its sessions. So it gets six times as long, even if the host was frozen. */
function slowly(): () => boolean {
  let left = 5;
  return () => left-- > 0;
}

/** The proxy's connection to the relay. It is no service, because the services still resume the lanes when they stop. */
export class RelayLink {
  readonly state = new Latest<LinkState>({ kind: 'connecting' });
  readonly folder: string;
  hasAnswered = false;
  readonly #build: string;
  readonly #patience: Milliseconds;
  readonly #greetings: ((call: Call) => Promise<unknown>)[] = [];
  readonly #end = new AbortController();
  #socket: Socket | undefined;

  constructor({ folder, build, patience = 10_000 }: RelayLinkOptions) {
    this.folder = folder;
    this.#build = build;
    this.#patience = patience;
  }

  /** `greet` runs on each new connection, before any other request. */
  onConnect(greet: (call: Call) => Promise<unknown>): void {
    this.#greetings.push(greet);
  }

  open(): void {
    void this.#keepConnected(this.#end.signal);
  }

  close(): void {
    this.#end.abort();
  }

  async #keepConnected(signal: AbortSignal): Promise<void> {
    let [failures, lostAt] = [0, -Infinity];
    while (!signal.aborted) {
      try {
        await this.#serve(signal);
        [failures, lostAt] = [0, monotonic()];
        this.state.set({ kind: 'connecting' });
      } catch (error) {
        const isAbsent = (error as NodeJS.ErrnoException).code === 'ENOENT';
        // A socket that has taken the connection belongs to a relay that starts.
        if (lostAt === -Infinity && hasCode(error, 'unavailable')) lostAt = monotonic();
        if (monotonic() - lostAt >= this.#patience || this.state.value.kind === 'down')
          this.state.set({ kind: 'down', error: describeError(error), isAbsent });
      }
      await sleep(backoffDelay(failures++, RETRY), signal);
    }
    this.state.set({ kind: 'down', error: 'pgcm proxy is stopping', isAbsent: false });
  }

  /**
   * A request can be repeated, so it outlasts a restart of the relay.
   * @returns undefined if the relay is down
   */
  async ask<C extends keyof RelayCalls>(
    lane: LaneName,
    call: C,
    given: RelayCalls[C][0],
    signal: AbortSignal,
  ): Promise<RelayCalls[C][1] | undefined> {
    for (;;) {
      if (signal.aborted) throw abortError(signal, 'asking the relay');
      const state = this.state.value;
      if (state.kind === 'down') return undefined;
      try {
        // The relay's own work has no limit, so only the other requests show that it hangs.
        const limit = call === 'settle' ? Infinity : this.#patience;
        if (state.kind === 'up')
          return await runWithDeadline(
            'the relay',
            limit,
            signal,
            () => state.call(lane, call, given),
            slowly(),
          );
      } catch (error) {
        if (error === signal.reason || !hasCode(error, 'unavailable', 'timed-out')) throw error;
        if (hasCode(error, 'timed-out')) this.#giveUp(describeError(error));
      }
      if (this.state.value === state) await this.state.changed(undefined, signal);
    }
  }

  /** See `RelayCalls.check`. */
  async check(signal: AbortSignal): Promise<{ isOld: boolean; processorTime: Milliseconds } | undefined> {
    const found = await this.ask('session', 'check', { build: this.#build }, signal);
    return found && { isOld: found.build !== this.#build, processorTime: found.processorTime };
  }

  #giveUp(error: string): void {
    this.state.set({ kind: 'down', error, isAbsent: false });
    this.#socket?.destroy();
  }

  /** Returns when a connection that has worked ends. */
  async #serve(signal: AbortSignal): Promise<void> {
    const socket = (this.#socket = connect(join(this.folder, CONTROL_SOCKET)));
    const closed = new Promise((resolve) => socket.on('close', resolve));
    const stop = (): void => void socket.destroy();
    try {
      await once(socket, 'connect', { signal });
      const call = callsOn(socket);
      const greet = (): Promise<unknown> => Promise.all(this.#greetings.map((one) => one(call)));
      await runWithDeadline('the relay', this.#patience, signal, greet, slowly());
      this.hasAnswered = true;
      this.state.set({ kind: 'up', call });
      signal.addEventListener('abort', stop);
      await closed;
    } finally {
      signal.removeEventListener('abort', stop);
      socket.destroy();
    }
  }
}

function callsOn(socket: Socket): Call {
  const open = new Map<number, PromiseWithResolvers<unknown>>();
  const gone = new PgcmError('unavailable', 'the relay has closed the connection');
  let id = 0;
  socket.on('error', () => undefined).on('close', () => open.forEach(({ reject }) => reject(gone)));
  createInterface({ input: socket })
    .on('error', () => undefined)
    .on('line', (line) => {
      const reply = unlessThrown(() => JSON.parse(line) as RelayReply);
      const asked = open.get(reply?.id ?? -1);
      open.delete(reply?.id ?? -1);
      if (reply?.error === undefined) asked?.resolve(reply?.result);
      else asked?.reject(new PgcmError('refused', `the relay has refused a request: ${reply.error}`));
    });
  return (lane, call, given) => {
    if (!socket.writable) return Promise.reject(gone);
    const asked = Promise.withResolvers<unknown>();
    open.set(++id, asked);
    socket.write(`${JSON.stringify({ id, lane, call, given })}\n`);
    return asked.promise as Promise<never>;
  };
}
