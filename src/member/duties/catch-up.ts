import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Server, Upstream } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { BackgroundJob } from '../../util/tasks/background-job.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { monotonic } from '../../util/time/clock.js';
import type { View } from '../decide/decide.js';
import type { LocalView } from '../observe/local-view.js';
import type { StreamCheck } from '../observe/stream-check.js';
import type { SharedState } from '../shared.js';

/** A standby gets this long to stream by itself. It is also the pause after an attempt that has brought nothing. */
const PAUSE: Milliseconds = 1_500;

export interface CatchUpOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'upstream'>;
  readonly observer: { readonly stream: Pick<StreamCheck, 'lacksWalAfter' | 'archive'> };
  readonly server: Pick<Server, 'fetchWal'>;
  readonly log: Log;
}

/** Supplies a standby with WAL until it streams. That happens in the background, and no action waits for it. */
export class CatchUp {
  readonly #options: CatchUpOptions;
  readonly #logged = new LogOnce();
  readonly #job = new BackgroundJob();
  #dueAt: Milliseconds | undefined;

  constructor(options: CatchUpOptions) {
    this.#options = options;
  }

  /** Call this whenever the control loop waits. */
  keep(view: View, { streams }: Pick<LocalView, 'streams'>): void {
    const { member, shared, observer } = this.#options;
    const record = shared.trusted;
    const primary = record && shared.upstream(record.primary);
    if (primary === undefined || !follows(view)) {
      this.end();
      return;
    }
    // More WAL would only lengthen the promotion of an entitled member, so it gets some only in place of a rebuild.
    if (streams || (record?.entitled.has(member) === true && observer.stream.lacksWalAfter === undefined)) {
      // A standby seems to stream for a moment at each attempt to connect. So a running job goes on.
      if (monotonic() > (this.#dueAt ?? 0) + PAUSE && !this.#job.isRunning) this.end();
      return;
    }
    this.#dueAt ??= monotonic() + PAUSE;
    if (monotonic() >= this.#dueAt) this.#job.start((signal) => this.#fetch(primary, signal));
  }

  /** Does not wait, because the archive may hang. */
  end(): void {
    this.#dueAt = undefined;
    this.#logged.settle('fetched');
    void this.#job.end();
  }

  async #fetch(primary: Upstream, signal: AbortSignal): Promise<void> {
    const { server, observer, log } = this.#options;
    let pause = PAUSE;
    const work = async (): Promise<void> => {
      if ((await observer.stream.archive.during(server.fetchWal(primary, signal))) !== 'fetched') return;
      pause = 0;
      const text = `pgcm fetches WAL from ${primary.name} or from the archive, until this standby streams`;
      if (this.#logged.isNew('fetched', text))
        log.info(events.nativeCatchUp, { primary: primary.name }, text);
    };
    const warn = (error: string): void =>
      log.warn(events.nativeCatchUp, { error }, 'pgcm could not fetch the WAL that this standby lacks');
    await this.#logged.attempt('failed', work, warn, () => signal.aborted);
    this.#dueAt = signal.aborted ? undefined : monotonic() + pause;
  }
}

function follows({ local, record, primary, stream, isClaimed, maintenance, isLeftAlone }: View): boolean {
  const isManaged = record === 'good' && !maintenance && isLeftAlone !== true;
  return (
    isManaged &&
    ['standby', 'starting'].includes(local) &&
    primary === 'works' &&
    stream === 'fits' &&
    !isClaimed
  );
}
