import { request as requestSecurely } from 'node:https';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { http } from '../../util/net/node-http.js';
import { withTimeout } from '../../util/time/deadline.js';
import { describeLimit } from '../../util/time/limits.js';

const LIMIT: Milliseconds = 10_000;

/**
 * Posts JSON, or sends a GET if there is no body. Follows no redirect.
 * @throws PgcmError `unavailable`. It quotes neither the URL nor the answer, which may repeat the URL.
 */
export function callWebhook(
  url: string,
  body: string | undefined,
  outer: AbortSignal,
  limit = LIMIT,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (why: string): void => reject(new PgcmError('unavailable', why));
    const signal = withTimeout(outer, limit);
    const post = body !== undefined && { method: 'POST', headers: { 'content-type': 'application/json' } };
    const send = url.startsWith('https:') ? requestSecurely : http.request;
    const request = send(url, { ...post, signal, agent: false }, ({ statusCode = 0 }) => {
      if (statusCode >= 200 && statusCode < 300) resolve();
      else fail(`the receiver answered with HTTP status ${statusCode}`);
      request.destroy();
    });
    request.on('error', ({ code = 'an error' }: NodeJS.ErrnoException) =>
      fail(
        signal.aborted
          ? `the receiver did not answer within ${describeLimit(limit)}`
          : `the connection to the receiver failed with ${code}`,
      ),
    );
    request.on('close', () => fail('the receiver closed the connection'));
    request.end(body);
  });
}
