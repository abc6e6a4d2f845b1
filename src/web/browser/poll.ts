import { useEffect, useState } from 'preact/hooks';
import type { Milliseconds } from '../../domain/time.js';
import type { PageAnswer, PageView } from '../view.js';

const INTERVAL: Milliseconds = 1_000;
/** A good verdict must not outlast the fault by a whole `INTERVAL`. */
const QUICK: Milliseconds = 250;
const TIMEOUT: Milliseconds = 4_000;

/** The checks repeat every few seconds, even while they wait for hosts that are down. */
const STALE_AFTER: Milliseconds = 15_000;

export interface Polled {
  readonly view: PageView | undefined;
  /** The time since the checks behind `view`. */
  readonly age: Milliseconds;
  /** Why `view` may no longer be true, or ''. */
  readonly stale: string;
}

interface Received {
  readonly view: PageView | undefined;
  /** By the wall clock, because the monotonic clock stands still while a laptop sleeps. */
  readonly checkedAt: number;
  readonly failure: string;
}

/** Asks `pgcm supervise` for the newest view, for as long as the page is visible. */
export function usePolled(): Polled {
  const [received, setReceived] = useState<Received>({ view: undefined, checkedAt: Date.now(), failure: '' });
  const [, setTick] = useState(0);
  useEffect(() => {
    void pollForever(setReceived);
    // The data also gets older while a request hangs.
    setInterval(() => setTick((tick) => tick + 1), INTERVAL);
  }, []);
  const { view, checkedAt, failure } = received;
  const age = Date.now() - checkedAt;
  const late = age > STALE_AFTER ? 'pgcm supervise has sent no new checks' : '';
  return { view, age, stale: failure || late };
}

async function pollForever(update: (change: (before: Received) => Received) => void): Promise<never> {
  let build: string | undefined;
  for (;;) {
    let pause = INTERVAL;
    try {
      const { view, age, build: serving } = await ask();
      build ??= serving;
      if (serving !== build) location.reload();
      else if (view === undefined) update((before) => ({ ...before, failure: '' }));
      else update(() => ({ view, checkedAt: Date.now() - age - view.checkAge, failure: '' }));
      if (view?.verdict.level !== 'problem') pause = QUICK;
    } catch (error) {
      const failure = error instanceof Refusal ? error.message : `${location.host} does not answer`;
      update((before) => ({ ...before, failure }));
    }
    await new Promise((resolve) => setTimeout(resolve, pause));
    while (document.hidden)
      await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
  }
}

class Refusal extends Error {}

async function ask(): Promise<PageAnswer> {
  const response = await fetch('page/state', { signal: AbortSignal.timeout(TIMEOUT) });
  if (!response.ok) throw new Refusal(`${location.host} answers with HTTP status ${response.status}`);
  return (await response.json()) as PageAnswer;
}
