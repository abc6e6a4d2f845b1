/**
 * Milliseconds on CLOCK_MONOTONIC. All hosts of a playground (the test cluster) run on one machine and share this
 * clock, so times from different processes can be compared. `performance.now()` is not suitable, because it starts at 0
 * in each process.
 */
export function machineClock(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Converts a Unix timestamp in ms to the corresponding machineClock() value. */
export function onMachineClock(date: number): number {
  // A delay between reading the two clocks makes the result too large. So convert three times, and use the minimum.
  const convert = (): number => date - Date.now() + machineClock();
  return Math.min(convert(), convert(), convert());
}
