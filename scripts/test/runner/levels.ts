// Gives each test file exactly one level in each stage. No list has to name a new file.
import { oneOf, type Kind, type Stage } from './stages.js';

/** `basic` is plain `npm test`. */
export type Level = 'basic' | 'ci' | 'gate' | 'integrations';

/**
 * `demo` moves and kills a primary under pooled clients. None of these files may choose a version of PgBouncer: the
 * runner does not build the backport for them, because that takes minutes.
 */
const onRealPrograms = oneOf('contract: (backup-flush|demo|etcd-client|pgbouncer-pausing|postgres|proxy)');

/** `npm test` must end within five minutes. */
const tooLong = oneOf(
  'model: (more-members|native-members|rules|two-members)',
  'simulation: verdicts',
  'unit: test-runner-levels',
  'linux: test-runner-selection',
);

/** The slow files about other versions and other people's products. */
const integrations = oneOf(
  'acceptance: (ansible|azure|break-in|containers|drivers|extensions|move-in)',
  'acceptance: (arm64|bad-pgbouncer|debian-upgrade|docker-playground|ipv6|newest|own-kernel|package-rpm|rpm-hosts)',
  'contract: (object-storage|pgbouncer-backport)',
);

export function levelOf({ kind, level }: Stage, source: string): Level {
  return level ?? usualLevelOf(kind, source);
}

/** The level of a file on the default versions. */
export function usualLevelOf(kind: Kind, source: string): Level {
  const id = `${kind}: ${nameOf(source)}`;
  const slow = integrations.test(id) ? 'integrations' : 'gate';
  if (kind === 'contract' || kind === 'acceptance') {
    if (!source.endsWith('.quick.test.ts')) return slow;
    return onRealPrograms.test(id) ? 'basic' : 'ci';
  }
  if (source.endsWith('.slow.test.ts')) return slow;
  return tooLong.test(id) ? 'ci' : 'basic';
}

export function isSlow(level: Level | undefined): boolean {
  return level === 'gate' || level === 'integrations';
}

export function nameOf(source: string): string {
  return source.replace(/^test\/\w+\//, '').replace(/(\.quick|\.slow)?\.test\.ts$/, '');
}
