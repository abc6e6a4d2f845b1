// Splits the quick tests: `npm test` runs the basic ones within five minutes, and `npm test -- ci` runs the others.
import { oneOf, type Kind } from './stages.js';

/**
 * `demo` moves and kills a primary under pooled clients. None of these files may choose a version of PgBouncer: the
 * runner does not build the backport for them, because that takes minutes.
 */
const onRealPrograms = oneOf('contract: (demo|etcd-client|pgbouncer-pausing|postgres|proxy)');

const tooLong = oneOf(
  'model: (more-members|native-members|rules|two-members)',
  'unit: test-runner-gate',
  'linux: test-runner-selection',
);

/** Whether `npm test` runs this quick file. */
export function isBasic(kind: Kind, name: string): boolean {
  const id = `${kind}: ${name}`;
  return kind === 'contract' || kind === 'acceptance' ? onRealPrograms.test(id) : !tooLong.test(id);
}
