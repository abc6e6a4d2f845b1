/** The answer to a health check. If the state is not known, the check fails. */
export interface HealthAnswer {
  readonly ok: boolean;
  /** The reason, on one line. */
  readonly text: string;
}

export const yes = (text: string): HealthAnswer => ({ ok: true, text });
export const no = (text: string): HealthAnswer => ({ ok: false, text });

/**
 * The maximum age of the information that a health check uses, in ms. This limit does not apply to the published
 * address of the primary (see NodeAnswers), or to the proxy's `ready` check.
 */
export const OLDEST_HEARD = 2_000;
