// Prints human-readable results for one test file, like node:test's `spec` reporter. After each test, it also prints
// one line of JSON for the test runner (runner/test-process.ts), with the counts so far. This line begins with the byte 0x1e,
// which no test prints. The counts share standard output with the results. The reason is that the test runner can read
// standard output even if the test runs in a namespace or a chroot.
import { spec as Spec } from 'node:test/reporters';

/** Node gives this reason for skipping a test that does not match --test-name-pattern. Such tests are not counted. */
const leftOut = 'test name does not match pattern';

/** Matches the totals that `spec` prints for each file. This reporter drops them: the test runner prints its own. */
const totals = /^(tests|suites|pass|fail|cancelled|skipped|todo|duration_ms) /;

export default async function* report(source) {
  const spec = new Spec();
  const counts = { passed: 0, failed: [], skipped: [] };
  for await (const event of source) {
    if (isTotal(event)) continue;
    if (!isLeftOut(event) && count(counts, event)) yield `\u001e${JSON.stringify(counts)}\n`;
    spec.write(event);
    for (let chunk = spec.read(); chunk !== null; chunk = spec.read()) yield chunk;
  }
  yield `\u001e${JSON.stringify({ ...counts, hasEnded: true })}\n`;
  spec.end();
  for await (const chunk of spec) yield chunk;
}

/** If the event is a test result, adds it to `counts` and returns true. */
function count(counts, { type, data }) {
  if (type !== 'test:pass' && type !== 'test:fail') return false;
  if (data.details?.type === 'suite' && !isOwnResult(type, data)) return false;
  if (data.skip !== undefined || data.todo !== undefined) counts.skipped.push(data.name);
  else if (type === 'test:pass') counts.passed++;
  else counts.failed.push(`${data.name}: ${reasonOf(data.details.error)}`);
  return true;
}

/**
 * Returns the error message on one line, and cuts out the middle if it is long. The whole error is in the output of the
 * test file.
 */
function reasonOf({ cause = '', message }) {
  const text = String(cause.message ?? (cause || message))
    .trim()
    .replaceAll(/\s*\n\s*/g, ' | ');
  return text.length <= 1_500 ? text : `${text.slice(0, 500)} ... ${text.slice(-1_000)}`;
}

/**
 * Whether a suite counts as a result of its own. Normally only its tests count. The suite itself counts if it was
 * skipped. It also counts if it failed for a reason other than a failed test, such as an error in a hook.
 */
function isOwnResult(type, { skip, details }) {
  if (type === 'test:pass') return skip !== undefined;
  return details.error?.failureType !== 'subtestsFailed';
}

function isLeftOut({ data }) {
  return data?.skip === leftOut;
}

function isTotal({ type, data }) {
  return type === 'test:diagnostic' && data.nesting === 0 && totals.test(data.message);
}
