import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { CutShutdown } from '../../../domain/cluster/preparation.js';
import { procFile } from '../../../util/effort.js';

const writtenBy = (pid: number | undefined): number =>
  pid === undefined ? 0 : Number(/^wchar:\s*(\d+)/m.exec(procFile(pid, 'io'))?.[1] ?? 0);

/** Finds out what a shutdown has spent its time on. Create it when the shutdown begins. */
export class ShutdownWatch {
  readonly #dataDirectory: string;
  readonly #checkpointer: number | undefined;
  readonly #began = { at: Date.now(), written: 0 };
  #cut: { readonly at: number; readonly written: number } | undefined;

  constructor(dataDirectory: string, checkpointer: number | undefined) {
    this.#dataDirectory = dataDirectory;
    this.#checkpointer = checkpointer;
    this.#began.written = writtenBy(checkpointer);
  }

  /** Call this before the processes are killed. */
  noteCut(): void {
    this.#cut = { at: Date.now(), written: writtenBy(this.#checkpointer) };
  }

  /** The checkpoint begins with a write to pg_control, once the last backend has exited. */
  async result(): Promise<CutShutdown | undefined> {
    const [began, cut] = [this.#began, this.#cut];
    const control = await stat(join(this.#dataDirectory, 'global', 'pg_control')).catch(() => undefined);
    if (cut === undefined || control === undefined) return undefined;
    const isEarly = control.mtimeMs > began.at - CLOCK_TICK && control.mtimeMs < (began.at + cut.at) / 2;
    return { during: isEarly ? 'checkpoint' : 'exits', written: Math.max(0, cut.written - began.written) };
  }
}

/** In ms. The times of files come from a coarser clock. */
const CLOCK_TICK = 10;
