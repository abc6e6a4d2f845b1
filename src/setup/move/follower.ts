import { execPath } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import { isUnderWay, nextHosts, type MoveIn } from '../../domain/move/move-in.js';
import { programFile } from '../../util/files/package-root.js';
import { places } from '../places.js';
import { insist, type Step } from '../steps.js';
import type { System } from '../system.js';
import type { Moving } from './moving.js';
import { reversal } from './steps-back.js';

/**
 * In the middle of a move, no manager replaces a lost primary, and each host can only start its own. So between two
 * commands, a host runs `pgcm move-back --follow`, and a failure on one host takes all of them back.
 */

const UNIT = 'pgcm-move-back';

/** Call this before a command changes the host. The way back can be interrupted anywhere. @returns whether it ran */
export async function stopFollower(system: System): Promise<boolean> {
  if (!(await isLoaded(system))) return false;
  // It may have ended just now.
  await system.succeeds('systemctl', ['stop', UNIT]);
  return true;
}

const isLoaded = async (system: System): Promise<boolean> =>
  (await system.run('systemctl', ['show', '--property=LoadState', '--value', UNIT])) === 'loaded';

/** Does nothing on a host that has nothing to take back. */
export async function startFollower(system: System): Promise<void> {
  if (!(await system.exists(places.movingIn)) || (await isLoaded(system))) return;
  const settings = [
    'Description=pgcm: takes this host back if pgcm move-in fails',
    ...['Restart=on-failure', 'RestartSec=5', 'StartLimitIntervalSec=0', 'TimeoutStopSec=10'],
  ].map((one) => `--property=${one}`);
  const command = [execPath, programFile(), 'move-back', '--follow'];
  await system.run('systemd-run', [`--unit=${UNIT}`, '--quiet', '--collect', ...settings, '--', ...command]);
}

/** Turns the move back, and waits for the followers. */
export function retreat(given: Moving): Step {
  const { system, manager, store, signal } = given;
  return {
    what: `take all members back to ${manager.name}, so that a lost primary is replaced`,
    run: async (report) => {
      const reverse = await reversal(given);
      await store.change((move) => {
        if (move.direction === 'back' || isUnderWay(move)) return reverse(move);
        throw new PgcmError('conflict', 'another standby has just joined, so the move goes on');
      }, signal);
      await startFollower(system);
      let move: MoveIn | undefined;
      const isBack = async (): Promise<boolean> => {
        move = await store.read(signal);
        if (move !== undefined && nextHosts(move).length > 0)
          report(`waiting for ${nextHosts(move).join(' and ')}`);
        return move === undefined;
      };
      const advice = `pgcm status names the host that is next. Run there: journalctl --unit ${UNIT}; pgcm move-back`;
      await insist('waiting for the members', { gauge: () => JSON.stringify(move) }, isBack, advice, signal);
    },
  };
}
