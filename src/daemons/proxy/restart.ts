export interface ProxyStop {
  /** Stops the proxy's services. */
  readonly signal: AbortSignal;
  /** Whether paused clients can be left to the next process. */
  readonly isRestarting: () => boolean;
}

/**
 * A running proxy survives a mistake in its files, but a new one does not start, and would never resume the clients. So a
 * restart counts as one only if the files are sound.
 * @param checkFiles throws if a new process would reject them
 */
export function proxyStop(
  asked: AbortSignal,
  isRestartAsked: () => boolean,
  checkFiles: () => Promise<unknown>,
): ProxyStop {
  const stop = new AbortController();
  let isRestarting = false;
  const decide = async (): Promise<void> => {
    isRestarting =
      isRestartAsked() &&
      (await checkFiles().then(
        () => true,
        () => false,
      ));
    stop.abort(asked.reason);
  };
  if (asked.aborted) void decide();
  else asked.addEventListener('abort', () => void decide(), { once: true });
  return { signal: stop.signal, isRestarting: () => isRestarting };
}
