import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { runChecked } from '../exec.js';
import type { PlaygroundPaths } from '../paths.js';

/**
 * Returns the path of the file that stores the name of the playground's control group (cgroup). Each host gets a
 * subgroup, because its systemd needs a cgroup of its own. When a playground ends, the kernel does not remove these
 * groups, so removeCgroup() must do that.
 */
function fileOf(paths: Pick<PlaygroundPaths, 'directory'>): string {
  return join(paths.directory, 'cgroup');
}

/** Chooses the name of a control group, and saves it for removeCgroup(). */
export function newCgroup(paths: Pick<PlaygroundPaths, 'name' | 'directory'>): string {
  const name = `pgcm-playground-${paths.name}-${randomBytes(4).toString('hex')}`;
  writeFileSync(fileOf(paths), name);
  return name;
}

/**
 * Returns the folder of a control group for a host without systemd, which needs one only for a pause. Call this inside
 * the playground's namespaces.
 */
export async function hostCgroup(
  { name, world }: Pick<PlaygroundPaths, 'name' | 'world'>,
  host: string,
): Promise<string> {
  const paths = { name, directory: dirname(world) };
  const group = existsSync(fileOf(paths)) ? readFileSync(fileOf(paths), 'utf8') : newCgroup(paths);
  const mounted = join(world, 'hosts', host, 'cgroups');
  if (!existsSync(join(mounted, 'cgroup.procs')))
    await runChecked('mount', ['-t', 'cgroup2', '-o', 'X-mount.mkdir', 'cgroup2', mounted], {
      timeoutMs: 10_000,
    });
  const folder = join(mounted, group, host);
  mkdirSync(folder, { recursive: true });
  return folder;
}

/** Waits for all processes in the control group to exit, and then removes the group and its subgroups. */
export async function removeCgroup(paths: PlaygroundPaths): Promise<void> {
  if (!existsSync(fileOf(paths))) return;
  const commands = [
    // Mount cgroup v2 in a private mount namespace, because some machines do not have it at /sys/fs/cgroup.
    'mount -t cgroup2 cgroup2 /sys/fs/cgroup',
    'cd "/sys/fs/cgroup/$0" || exit 0',
    // Only an empty group can be removed. The kernel marks the group as empty shortly after its last process exits.
    'until grep -q "^populated 0" cgroup.events; do sleep 0.01; done',
    'cd ..',
    'find "$0" -depth -type d -exec rmdir {} +',
  ].join('\n');
  await runChecked(
    'unshare',
    ['--mount', '--propagation', 'private', 'sh', '-ec', commands, readFileSync(fileOf(paths), 'utf8')],
    // The last process unmounts the hosts' disk, which may first write gigabytes.
    { timeoutMs: 180_000 },
  );
}
