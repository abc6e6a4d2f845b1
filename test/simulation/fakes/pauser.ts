import type { OperationPause, Pauser, PauseState } from '../../../src/domain/operations/upgrade.js';
import type { World } from '../world/world.js';

/** Runs the process that holds the pause. Resolves to undefined if it dies. */
export type HoldPause = (pause: OperationPause, onPaused: () => void) => Promise<PauseState | undefined>;

/** Like src/cli/switchover/pause-child.ts. */
export function pauserOf(world: World, hold: HoldPause): Pauser {
  const states = new Map<string, PauseState>();
  return {
    start(pause, _isTrial, onChange) {
      const planner = world.current;
      const set = (state: PauseState): void =>
        void planner.after(0.1, () => {
          states.set(pause.id, state);
          onChange();
        });
      states.set(pause.id, { kind: 'starting' });
      void hold(pause, () => set({ kind: 'paused', elapsed: 0 })).then((ended) =>
        set(ended ?? { kind: 'ended', problems: ['its process has died'], notices: [], elapsed: 0 }),
      );
    },
    stateOf: (id, isTrial) => (isTrial ? undefined : states.get(id)) ?? { kind: 'none' },
  };
}
