// Removes playgrounds that tests left behind. A playground keeps running if its test is killed.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { compiled } from '../lib/checkout.mjs';

/** The name of the playground that several test files share, one after another (test/acceptance/cluster.ts). */
export const sharedPlayground = 't-shared';

/**
 * Removes every playground whose state is in `folder`, except the shared one. Each test must remove its own playground,
 * so a leftover playground is an error even if this function can remove it.
 * @returns an error message for each leftover playground
 */
export function endLeftPlaygrounds(folder, print) {
  // The folder can be missing, because it is deleted together with the last playground.
  if (!existsSync(folder)) return [];
  const left = readdirSync(folder).filter((name) => name !== sharedPlayground);
  return left.flatMap((name) => {
    const { status, stdout, stderr } = takeDown(folder, name);
    if (status === 0 && stdout.includes('there was no playground')) return [];
    const complaint =
      `the test did not remove its playground '${name}'. ` +
      (status === 0
        ? 'The test runner removed this playground.'
        : `The test runner could not remove this playground: ${stderr.trim()}`);
    print(`✖ ${complaint}\n`);
    return [complaint];
  });
}

/**
 * Removes the shared playground, if it exists.
 * @returns an error message if that fails
 */
export function endSharedPlayground(folder, print) {
  if (!existsSync(folder) || !readdirSync(folder).includes(sharedPlayground)) return [];
  const { status, stderr } = takeDown(folder, sharedPlayground);
  if (status === 0) return [];
  const complaint = `the test runner could not remove playground '${sharedPlayground}': ${stderr.trim()}`;
  print(`✖ ${complaint}\n`);
  return [complaint];
}

function takeDown(folder, name) {
  return spawnSync(process.execPath, [compiled('playground/main'), 'down', '--name', name], {
    encoding: 'utf8',
    env: { ...process.env, PGCM_PLAYGROUND_DIR: folder },
  });
}
