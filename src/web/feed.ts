import { fork, type ChildProcess } from 'node:child_process';
import { describeError } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { sleep } from '../util/time/deadline.js';
import type { Service } from '../util/tasks/service-group.js';
import { WakeUp } from '../util/tasks/wake-up.js';
import { resetPriority } from '../util/service-children.js';

export interface FeedOptions {
  /** The program that collects the views. It gets `input` as its first message, and sends each view as JSON. */
  readonly program: string;
  readonly args?: readonly string[];
  readonly input: object;
  /** What the log says if the program fails. By default, it speaks of the web page. */
  readonly loss?: string;
  readonly log: Log;
  readonly limits?: FeedLimits;
}

export interface FeedLimits {
  /** The program is stopped if nobody has asked for a view for this long. */
  readonly unread: Milliseconds;
  /** The program is replaced if it has sent no view for this long. */
  readonly silent: Milliseconds;
  /** How often these limits are checked, and how long to wait after a failure. */
  readonly tick: Milliseconds;
}

const LIMITS: FeedLimits = { unread: 60_000, silent: 120_000, tick: 5_000 };

/**
 * Keeps the newest view for all viewers. A process of its own collects the views, and runs only while somebody looks.
 * So reading a thousand proxies never delays a decision of `pgcm supervise`, and takes none of its memory.
 */
export class Feed implements Service {
  readonly name = 'web page';
  readonly #options: FeedOptions;
  readonly #limits: FeedLimits;
  readonly #asked = new WakeUp();
  #askedAt: Milliseconds = 0;
  #newest: { readonly text: string; readonly at: Milliseconds } | undefined;

  constructor(options: FeedOptions) {
    this.#options = options;
    this.#limits = options.limits ?? LIMITS;
  }

  /** Never waits. @returns undefined until there is a first view */
  read(): { readonly text: string; readonly age: Milliseconds } | undefined {
    this.#askedAt = monotonic();
    this.#asked.now();
    return this.#newest && { text: this.#newest.text, age: this.#askedAt - this.#newest.at };
  }

  async run(signal: AbortSignal): Promise<void> {
    while ((await this.#asked.wait(undefined, signal)) !== 'aborted') {
      // Nothing that goes wrong with the page may end `pgcm supervise`.
      const error = await this.#collect(signal).catch(describeError);
      this.#asked.clear();
      if (error === undefined) {
        this.#newest = undefined;
        continue;
      }
      const text = 'the web page gets no new data. pgcm tries again while the page is open';
      this.#options.log.warn(events.webPageError, { error }, this.#options.loss ?? text);
      await sleep(this.#limits.tick, signal);
    }
  }

  /** @returns what has gone wrong, or undefined if the views are no longer needed */
  async #collect(signal: AbortSignal): Promise<string | undefined> {
    const { unread, silent, tick } = this.#limits;
    const startedAt = monotonic();
    const ended = new WakeUp();
    let failure: string | undefined;
    const child = this.#start((why) => {
      failure ??= why;
      ended.now();
    });
    try {
      while ((await ended.wait(tick, signal)) !== 'aborted') {
        if (failure !== undefined) return failure;
        if (monotonic() - this.#askedAt > unread) break;
        if (monotonic() - Math.max(startedAt, this.#newest?.at ?? 0) > silent) return 'the collector hangs';
      }
      return undefined;
    } finally {
      child.removeAllListeners('message').kill('SIGKILL');
    }
  }

  #start(onEnd: (why: string) => void): ChildProcess {
    const { program, args = [], input } = this.#options;
    const child = fork(program, args, {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      serialization: 'advanced',
      execArgv: ['--optimize-for-size'],
    });
    resetPriority(child.pid);
    child.on('error', (error) => onEnd(`the collector does not start: ${describeError(error)}`));
    child.on('exit', (status, killedBy) =>
      onEnd(`the collector exited with ${killedBy ?? `status ${status}`}`),
    );
    child.on('message', (text) => (this.#newest = { text: text as string, at: monotonic() }));
    // The input contains passwords, so it must not be on the command line.
    child.send(input);
    return child;
  }
}
