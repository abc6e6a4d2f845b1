/** The answer to a health check. If pgcm does not know the answer, the check fails. */
export interface HealthAnswer {
  readonly ok: boolean;
  /** The reason, on one line. */
  readonly text: string;
}

export const yes = (text: string): HealthAnswer => ({ ok: true, text });
export const no = (text: string): HealthAnswer => ({ ok: false, text });

/**
 * The maximum age, in ms, of the cached state that health checks use. If the state is older, the checks fail. There are
 * two exceptions: the cached address of the primary never expires (see NodeAnswers), and the proxy's `/readyz` has its
 * own limit.
 */
export const MAX_STATE_AGE = 2_000;
