// Most unit files take less time than Node.js needs to start and to load their imports. So they share processes.
import type { Planned } from './plan.js';

/** The same on every machine, so that a file has the same neighbours in CI. */
const batchesPerStage = 4;

/** Replaces the files that can share a process with a few batches. A batch runs and is judged like one file. */
export function inBatches(files: readonly Planned[]): readonly Planned[] {
  const sharing = files.filter(({ canShareProcess }) => canShareProcess);
  const batches = [...new Set(sharing.map(({ stage }) => stage))].flatMap((stage) => {
    const own = sharing.filter((file) => file.stage === stage);
    const size = Math.ceil(own.length / batchesPerStage);
    return own.flatMap((first, at) => (at % size === 0 ? [batchOf(first, own.slice(at, at + size))] : []));
  });
  return [...batches, ...files.filter(({ canShareProcess }) => !canShareProcess)];
}

/** Hundreds of passed tests would bury a failure. The names of the files stay, to show where a batch has crashed. */
export function withoutPasses(output: string): string {
  return output.replaceAll(/^( *✔| +▶) .*\n/gm, '');
}

function batchOf(first: Planned, files: readonly Planned[]): Planned {
  if (files.length === 1) return first;
  return {
    ...first,
    id: `${first.id} and ${files.length - 1} more`,
    batch: files.map(({ source }) => source),
    ms: files.reduce((sum, { ms = 0 }) => sum + ms, 0),
  };
}
