import { join } from 'node:path';
import type { Playground } from './client.js';
import { runChecked } from './exec.js';
import { requireWorld } from './world-process.js';

const script = `folder=$1; shift
mkdir -m 0777 "$folder"
for target; do mkdir -p "$target"; mount --bind "$folder" "$target"; done`;

/**
 * Gives all hosts one writable folder, like a network file system. It is kept in memory, and no fault of a host affects
 * it. A running host sees the folder only after its next boot.
 * @param path where the hosts see the folder
 */
export async function shareFolder(playground: Playground, path: string): Promise<void> {
  const { paths } = playground;
  const targets = (await playground.hosts()).map(({ name }) =>
    join(paths.world, 'hosts', name, 'root', path),
  );
  const enter = [`--target=${requireWorld(paths)}`, '--mount', '--pid', '--'];
  await runChecked(
    'nsenter',
    [...enter, 'sh', '-euc', script, 'sh', join(paths.world, 'shared'), ...targets],
    {
      timeoutMs: 10_000,
    },
  );
}
