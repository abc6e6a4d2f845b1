// Results of test files: adding them up and printing them.

/**
 * @typedef {object} Result
 * @property {number} passed
 * @property {string[]} failed - One entry for each failed test: its name, and why it failed.
 * @property {string[]} skipped - The names of the skipped tests.
 * @property {string[]} [complaints] - Other problems, such as a test file that timed out. Each counts as a failure.
 */

export function print(text) {
  process.stdout.write(text);
}

/** @param {Result[]} results */
export function total(results) {
  return {
    passed: sum(results.map(({ passed }) => passed)),
    failed: results.flatMap(({ failed, complaints = [] }) => [...failed, ...complaints]),
    skipped: results.flatMap(({ skipped }) => skipped),
  };
}

/** How many tests were run or skipped. */
export function countOf({ passed, failed, skipped }) {
  return passed + failed.length + skipped.length;
}

export function countLine({ passed, failed, skipped }) {
  return `${passed} passed, ${failed.length} failed, ${skipped.length} skipped`;
}

function sum(numbers) {
  return numbers.reduce((a, b) => a + b, 0);
}
