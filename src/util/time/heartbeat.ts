import type { Milliseconds } from '../../domain/time.js';

const INTERVAL: Milliseconds = 1_000;

/** Waits for work that may take hours. Keeps calling `beat`, so that the watchdog does not take the caller for stuck. */
export async function withHeartbeat<T>(beat: () => void, work: T): Promise<Awaited<T>> {
  const timer = setInterval(beat, INTERVAL);
  try {
    return await work;
  } finally {
    clearInterval(timer);
  }
}
