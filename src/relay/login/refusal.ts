import { describeError } from '../../domain/errors.js';
import type { RelayTarget } from '../wire/connect.js';
import { fatal } from '../wire/frames.js';

export const CANNOT_CONNECT_NOW = '57P03';
export const CONNECTION_FAILURE = '08006';

/** Why a new session gets no backend. */
export class LoginRefusal extends Error {
  readonly code: string;
  /** The ErrorResponse for the client. */
  readonly response: Buffer;
  /** Whether a server that is stopping or starting would give it. */
  readonly isTransient: boolean;

  constructor(code: string, error: string | Buffer, isTransient = code.startsWith('57P')) {
    super(code);
    this.code = code;
    this.response = typeof error === 'string' ? fatal(code, error.replace(/[^ -~]/g, '?')) : error;
    this.isTransient = isTransient;
  }
}

export function unreachable({ host, port }: RelayTarget, error: unknown, isTransient = true): LoginRefusal {
  const text = `pgcm cannot connect to ${host}, port ${port}: ${describeError(error)}. Run pgcm status`;
  return new LoginRefusal(CONNECTION_FAILURE, text, isTransient);
}
