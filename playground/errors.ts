/** An error with a message for the user. `npm run playground` prints the message without a stack trace. */
export class PlaygroundError extends Error {
  override readonly name = 'PlaygroundError';

  /** @param exitStatus 1 if the command failed, or 2 for a usage error */
  constructor(
    message: string,
    readonly exitStatus: 1 | 2 = 1,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
