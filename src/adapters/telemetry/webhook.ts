import type { IncomingMessage } from 'node:http';
import { request as requestSecurely } from 'node:https';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { trustingSystem } from '../../util/crypto/system-cas.js';
import { http } from '../../util/net/node-http.js';
import { withTimeout } from '../../util/time/deadline.js';
import { describeLimit } from '../../util/time/limits.js';
import { platform } from '../../util/this-platform.js';

const LIMIT: Milliseconds = 10_000;

/** These statuses say that the receiver is busy or away. Any other may be about the message. */
const BUSY = [408, 429, 502, 503, 504];

/** Healthchecks answers a mistyped URL with this text, and with the status 200. */
const UNKNOWN_CHECK = 'OK (not found)';

/**
 * Posts JSON, or sends a GET if there is no body. Follows no redirect.
 * @throws PgcmError `refused` if the receiver may take another message, `invalid-answer` for a bad certificate, and else
 * `unavailable`. It quotes neither the URL nor the answer, which may repeat the URL.
 */
export async function callWebhook(
  url: string,
  body: string | undefined,
  outer: AbortSignal,
  limit = LIMIT,
): Promise<void> {
  const signal = withTimeout(outer, limit);
  const answer = await send(url, body, signal).catch((error: unknown) => {
    if (signal.aborted)
      throw new PgcmError('unavailable', `the receiver did not answer within ${describeLimit(limit)}`);
    throw connectionError((error as NodeJS.ErrnoException).code ?? 'an error');
  });
  try {
    const { statusCode = 0 } = answer;
    if (statusCode < 200 || statusCode >= 300)
      throw new PgcmError(
        BUSY.includes(statusCode) ? 'unavailable' : 'refused',
        `the receiver answered with HTTP status ${statusCode}`,
      );
    if ((await beginningOf(answer)).startsWith(UNKNOWN_CHECK))
      throw new PgcmError('unavailable', 'the receiver does not know this URL');
  } finally {
    answer.destroy();
  }
}

async function send(url: string, body: string | undefined, signal: AbortSignal): Promise<IncomingMessage> {
  const isSecure = url.startsWith('https:');
  const options = {
    method: body === undefined ? 'GET' : 'POST',
    // Discord refuses a client without a name.
    headers: { 'user-agent': 'pgcm', ...(body !== undefined && { 'content-type': 'application/json' }) },
    secureContext: isSecure ? await trustingSystem() : undefined,
    signal,
    agent: false,
  };
  return new Promise((resolve, reject) => {
    (isSecure ? requestSecurely : http.request)(url, options, resolve)
      .on('error', reject)
      .on('close', () => reject(new Error('closed')))
      .end(body);
  });
}

/** The status has said that the call has arrived, so a body that breaks off is no failure. */
function beginningOf(answer: IncomingMessage): Promise<string> {
  return new Promise((resolve) => {
    answer.once('data', (chunk: Buffer) => resolve(chunk.toString())).once('close', () => resolve(''));
  });
}

function connectionError(code: string): PgcmError {
  if (/SELF_SIGNED|^UNABLE_TO_(GET_ISSUER|VERIFY)/.test(code))
    return new PgcmError(
      'invalid-answer',
      `this host does not trust the receiver's certificate (${code}). ${platform.advice.trustCa}`,
    );
  if (code.includes('CERT'))
    return new PgcmError(
      'invalid-answer',
      `the receiver's certificate is not valid (${code}). Check its names and dates`,
    );
  // A filter on the way may cut off a message that it dislikes.
  const isCut = code === 'ECONNRESET' || code === 'EPIPE';
  const text = `the connection to the receiver failed with ${code}`;
  return new PgcmError(isCut ? 'refused' : 'unavailable', text);
}
