import { sign, verify } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { describeError, hasCode } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { supersedes, type RecoveryNotice } from '../../domain/replication/recovery.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Replacements } from '../../adapters/etcd/client/replaced.js';
import { recoveryKeys } from '../../adapters/etcd/stores/keys.js';
import { recoveryNotice, signedNotice } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { replaceDurably } from '../../adapters/postgres/files.js';
import { certificatesOfPem } from '../../util/crypto/chains.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import { readState } from '../../util/files/state-reader.js';

const DISK_LIMIT: Milliseconds = 5_000;

/** With the signature, any host may pass the notice on, although only a database host can stop another. */
export function signNotice(notice: RecoveryNotice, authorityKey: string | undefined): string {
  const text = recoveryNotice.stored(notice);
  const signature = authorityKey && sign(null, Buffer.from(text), authorityKey).toString('base64');
  return signedNotice.stored({ notice: text, signature: signature ?? '' });
}

/** Does not check the signature. @throws PgcmError if the text is no notice */
export function noticeIn(signed: string): RecoveryNotice {
  const { notice } = signedNotice.parse(Buffer.from(signed), recoveryKeys.notice);
  return recoveryNotice.parse(Buffer.from(notice), recoveryKeys.notice);
}

function noticeText(signed: string): string {
  noticeIn(signed);
  return signed;
}

function isSignedBy(signed: string, authorities: string): boolean {
  const { notice, signature } = signedNotice.parse(Buffer.from(signed), recoveryKeys.notice);
  return certificatesOfPem(authorities).some(({ publicKey }) =>
    verify(null, Buffer.from(notice), publicKey, Buffer.from(signature, 'base64')),
  );
}

export interface NoticesOptions {
  /** The files in which the daemons of this host keep the notice. One that is missing or closed is skipped. */
  readonly files: readonly string[];
  /** The file that this process writes, if it is such a daemon. */
  readonly own?: string | undefined;
  /** The file with the CAs of a cluster from `pgcm init`. Without it, notices have no signature. */
  readonly authorities: string | undefined;
  readonly log: Log;
}

/** The newest notice of a recovery that this host has heard of. */
export class Notices implements Replacements {
  readonly key = recoveryKeys.notice;
  readonly latest = new Latest<RecoveryNotice | undefined>(undefined);
  readonly #options: NoticesOptions;
  #last: Promise<unknown> = Promise.resolve();
  #signed: string | undefined;
  #stored: string | undefined;

  private constructor(options: NoticesOptions) {
    this.#options = options;
  }

  static async open(options: NoticesOptions): Promise<Notices> {
    const notices = new Notices(options);
    for (const file of options.files) {
      const text = await onDisk(file, () => readState(file, 'recovery.json', noticeText)).catch(
        (error: unknown) => {
          if (hasCode(error, 'invalid-answer', 'unsupported')) notices.#warn(error);
          return undefined;
        },
      );
      if (text !== undefined) await notices.learn(text);
    }
    return notices;
  }

  /** The text to pass on. */
  get signed(): string | undefined {
    return this.#signed;
  }

  replaced(): readonly string[] {
    return this.latest.value?.replaced ?? [];
  }

  /** For a text from a host that may be an application host. */
  async hear(signed: string): Promise<void> {
    if (this.#options.authorities !== undefined) await this.learn(signed);
  }

  /** Ignores an older notice, and one of another cluster. Never throws. */
  learn(signed: string): Promise<void> {
    return this.#serially(async () => {
      const { authorities } = this.#options;
      try {
        const notice = noticeIn(signed);
        if (!supersedes(notice, this.latest.value)) return;
        if (authorities !== undefined) {
          const trusted = await onDisk(authorities, () => readFile(authorities, 'utf8'));
          if (!isSignedBy(signed, trusted)) return;
        }
        this.#signed = signed;
        await this.#store().finally(() => this.latest.set(notice));
      } catch (error) {
        this.#warn(error);
      }
    });
  }

  /** Repeats a write that has failed, for example on a full disk. */
  keep(): Promise<void> {
    return this.#serially(() => this.#store());
  }

  #warn(error: unknown): void {
    const text = 'pgcm could not read or store the notice of a recovery';
    this.#options.log.warn(events.recoveryError, { error: describeError(error) }, text);
  }

  #serially(work: () => Promise<void>): Promise<void> {
    const done = this.#last.then(work);
    this.#last = done.catch(() => undefined);
    return done;
  }

  async #store(): Promise<void> {
    const [{ own }, signed] = [this.#options, this.#signed];
    if (own === undefined || signed === undefined || signed === this.#stored) return;
    await onDisk(own, () => replaceDurably(own, signed, 0o644));
    this.#stored = signed;
  }
}

export function onDisk<T>(file: string, work: () => Promise<T>): Promise<T> {
  return runWithDeadline(file, DISK_LIMIT, new AbortController().signal, work);
}
