import { createInterface } from 'node:readline';
import { z } from 'zod';
import type { Milliseconds } from '../../domain/time.js';
import {
  PAUSE_GRACE,
  type Pauser,
  type PauseState,
  type OperationPause,
} from '../../domain/operations/upgrade.js';
import { monotonic } from '../../util/time/clock.js';
import { spawnFailover } from './switchover-child.js';

const line = z.union([
  z.object({ kind: z.literal('paused'), elapsed: z.number() }),
  z.object({
    kind: z.literal('ended'),
    elapsed: z.number(),
    problems: z.array(z.string()),
    notices: z.array(z.string()),
  }),
]);

/** Lets `pgcm failover --for-upgrade` hold the pause. As a process of its own, it resumes the clients even if `supervise` dies. */
export class ChildPauser implements Pauser {
  #key = '';
  #state: PauseState = { kind: 'none' };
  #heardAt: Milliseconds = 0;

  start({ id, limit, switchoverOptions }: OperationPause, isTrial: boolean, onChange: () => void): void {
    const key = (this.#key = `${id} ${isTrial}`);
    const set = (state: PauseState): void => {
      if (this.#key !== key || this.#state.kind === 'ended') return;
      [this.#state, this.#heardAt] = [state, monotonic()];
      onChange();
    };
    this.#state = { kind: 'starting' };
    const expiry = limit + PAUSE_GRACE;
    const child = spawnFailover(
      [`--for-upgrade=${id}`, `--dry-run=${isTrial}`, `--pause-expiry=${expiry}ms`],
      switchoverOptions,
    );
    createInterface({ input: child.stdout }).on('line', (text) => {
      const parsed = line.safeParse(text.startsWith('{') ? JSON.parse(text) : undefined);
      if (parsed.success) set(parsed.data);
    });
    const problems = ['the process that pauses the clients has died. See the log of pgcm supervise'];
    for (const event of ['close', 'error'])
      child.on(event, () => set({ kind: 'ended', problems, notices: [], elapsed: 0 }));
  }

  stateOf(id: string, isTrial: boolean): PauseState {
    if (this.#key !== `${id} ${isTrial}`) return { kind: 'none' };
    const state = this.#state;
    return state.kind === 'paused'
      ? { ...state, elapsed: state.elapsed + monotonic() - this.#heardAt }
      : state;
  }
}
