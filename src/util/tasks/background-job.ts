/** Work that runs beside its caller, one run at a time, and that the caller can abort. */
export class BackgroundJob {
  #run: { readonly abort: AbortController; readonly done: Promise<void> } | undefined;

  get isRunning(): boolean {
    return this.#run !== undefined;
  }

  /** The end of the current run, if there is one. */
  get done(): Promise<void> | undefined {
    return this.#run?.done;
  }

  /**
   * Does nothing during a run. `work` must handle its own errors, because often nobody waits for it.
   * @param onEnd is called as soon as the job no longer counts as running
   */
  start<T>(
    work: (signal: AbortSignal) => Promise<T>,
    onEnd?: (result: T, wasAborted: boolean) => void,
  ): void {
    if (this.#run !== undefined) return;
    const abort = new AbortController();
    const done = work(abort.signal).then(
      (result) => {
        this.#run = undefined;
        onEnd?.(result, abort.signal.aborted);
      },
      (error: unknown) => {
        this.#run = undefined;
        throw error;
      },
    );
    this.#run = { abort, done };
  }

  /** Aborts the current run, if there is one. @returns its end */
  end(): Promise<void> | undefined {
    this.#run?.abort.abort();
    return this.done;
  }
}
