import * as grpc from '@grpc/grpc-js';
import { describeError, PgcmError, type ErrorCode } from '../../domain/errors.js';
import { tidyGrpcError } from '../../util/net/grpc-error.js';
import type { ApiCaller } from './access.js';
import { textFor } from './statements.js';

/**
 * The gRPC status for each of our errors. Several errors share a status, so our own clients read the exact error code
 * from the response metadata (CODE_TRAILER). Clients of pgsql-cluster-manager (the predecessor of pgcm) depend on only
 * two statuses: DEADLINE_EXCEEDED from the `pause` call, and NOT_FOUND from the `migrate` call.
 */
const toStatus: Readonly<Record<ErrorCode, grpc.status>> = {
  usage: grpc.status.INVALID_ARGUMENT,
  refused: grpc.status.FAILED_PRECONDITION,
  'timed-out': grpc.status.DEADLINE_EXCEEDED,
  aborted: grpc.status.CANCELLED,
  unavailable: grpc.status.UNAVAILABLE,
  'invalid-answer': grpc.status.UNKNOWN,
  conflict: grpc.status.ABORTED,
  'in-doubt': grpc.status.UNKNOWN,
  'no-quorum': grpc.status.FAILED_PRECONDITION,
  'no-primary': grpc.status.FAILED_PRECONDITION,
  'two-primaries': grpc.status.FAILED_PRECONDITION,
  'no-sync-standby': grpc.status.NOT_FOUND,
  'lock-held': grpc.status.ABORTED,
  'lock-lost': grpc.status.ABORTED,
  'bad-address': grpc.status.INVALID_ARGUMENT,
  'bad-template': grpc.status.FAILED_PRECONDITION,
  'port-in-use': grpc.status.UNKNOWN,
  unauthenticated: grpc.status.UNAUTHENTICATED,
  forbidden: grpc.status.PERMISSION_DENIED,
  unsupported: grpc.status.UNIMPLEMENTED,
  internal: grpc.status.UNKNOWN,
};

const CODE_TRAILER = 'pgcm-code';

export function toServiceError(error: unknown, may: ApiCaller['may']): Partial<grpc.StatusObject> {
  const metadata = new grpc.Metadata();
  const code = error instanceof PgcmError ? error.code : 'internal';
  metadata.set(CODE_TRAILER, code);
  // Truncate the message, because it must fit into an HTTP/2 header. The cut can split a character that consists of two
  // UTF-16 code units (a surrogate pair). Half a character would make grpc-js throw an exception that we cannot catch.
  // So replace the half character with U+FFFD.
  const details = textFor(may, describeError(error))
    .slice(0, 2_000)
    .replace(/\p{Surrogate}/gu, '\ufffd');
  return { code: toStatus[code], details, metadata };
}

const fromStatus: Partial<Record<grpc.status, ErrorCode>> = {
  [grpc.status.DEADLINE_EXCEEDED]: 'timed-out',
  [grpc.status.CANCELLED]: 'aborted',
  [grpc.status.UNAVAILABLE]: 'unavailable',
  [grpc.status.NOT_FOUND]: 'no-sync-standby',
  [grpc.status.FAILED_PRECONDITION]: 'refused',
  [grpc.status.UNIMPLEMENTED]: 'unsupported',
  [grpc.status.INVALID_ARGUMENT]: 'usage',
  [grpc.status.UNAUTHENTICATED]: 'unauthenticated',
  [grpc.status.PERMISSION_DENIED]: 'forbidden',
};

/** The message of the returned error starts with `what`, which should name the failed call and its endpoint. */
export function fromServiceError(error: grpc.ServiceError, what: string): PgcmError {
  const [trailer] = error.metadata.get(CODE_TRAILER);
  const code = isErrorCode(trailer) ? trailer : (fromStatus[error.code] ?? 'internal');
  return new PgcmError(code, `${what}: ${tidyGrpcError(error.details) || grpc.status[error.code]}`);
}

function isErrorCode(value: unknown): value is ErrorCode {
  return typeof value === 'string' && Object.hasOwn(toStatus, value);
}
