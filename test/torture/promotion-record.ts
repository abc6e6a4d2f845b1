import { onLine } from '../../playground/lines.js';
import { pick } from './random.js';
import type { Site } from './site.js';

/**
 * The etcd key of the entitlement record, which lists the members that may be promoted: the primary and the "entitled"
 * standbys. An entitled standby has every acknowledged commit.
 */
const recordKey = '/pgcm/entitlement';
const etcdctl = ['env', 'ETCDCTL_API=3', 'etcdctl'] as const;
const endpoints = '--endpoints=10.77.0.11:2379,10.77.0.12:2379,10.77.0.13:2379';

/** Returns an entitled standby, or a random standby if none is entitled. */
export async function entitledStandby(
  site: Site,
  primary: string | undefined,
  draw: number,
): Promise<string | undefined> {
  const names = entitledIn(await readRecord(site));
  const nodes = (await site.nodes()).filter((name) => name !== primary);
  return nodes.find((name) => names.includes(name)) ?? pick(draw, nodes);
}

export async function readRecord(site: Site): Promise<string> {
  const { stdout } = await site.attempt(
    'client01',
    ...etcdctl,
    endpoints,
    'get',
    '--print-value-only',
    recordKey,
  );
  return stdout;
}

/** The members that `record` lists as entitled, sorted by name. */
export function entitledIn(record: string): readonly string[] {
  const names = /"entitled":\{(.*?)\}/.exec(record)?.[1] ?? '';
  return [...names.matchAll(/"([^"]+)":/g)].map(([, name = '']) => name).sort();
}

/** @returns whether a process writes the record within the next `withinMs` milliseconds */
export async function recordChange(site: Site, withinMs: number): Promise<boolean> {
  return (await recordThat(site, () => true, withinMs)) !== undefined;
}

/**
 * Watches the entitlement record, and returns the first new value for which `fits` returns true. Returns undefined if
 * no such value appears within `withinMs` milliseconds.
 */
export async function recordThat(
  site: Site,
  fits: (record: string) => boolean,
  withinMs: number,
): Promise<string | undefined> {
  const argv = [...etcdctl, endpoints, 'watch', recordKey];
  const child = await site.cluster.playground.spawn('client01', argv, {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const { stdout } = child;
  try {
    if (stdout === null) return undefined;
    const found = new Promise<string>((resolve) => {
      onLine(stdout, (line) => {
        if (line.startsWith('{') && fits(line)) resolve(line);
      });
    });
    return await Promise.race([found, site.wait(withinMs).then(() => undefined)]);
  } finally {
    child.kill('SIGKILL');
  }
}
