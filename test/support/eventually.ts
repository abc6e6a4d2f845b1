import assert from 'node:assert/strict';

/**
 * Waits until `check` returns true. If `check` does not return true within `limit` ms, the test fails. The default
 * limit is generous, because a test must also pass on a slow machine.
 *
 * Between two checks, this function pauses for a few milliseconds. After a slow check, it pauses for twice as long as
 * that check took. This leaves CPU time for the work that the test is waiting for.
 */
export async function eventually(
  check: () => boolean | Promise<boolean>,
  { limit = 15_000, every = 5, what = check.toString() } = {},
): Promise<void> {
  const deadline = performance.now() + limit;
  for (;;) {
    const began = performance.now();
    if (await check()) return;
    const now = performance.now();
    if (now > deadline)
      assert.fail(`the test waited ${limit} ms, but this condition did not become true: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, Math.max(every, 2 * (now - began))));
  }
}

/** Asserts that `check` returns true now and during the next `ms` milliseconds. */
export async function stays(check: () => boolean | Promise<boolean>, ms: number): Promise<void> {
  const end = performance.now() + ms;
  while (performance.now() < end) {
    assert.ok(await check(), `this condition must stay true, but it became false: ${check.toString()}`);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}
