import { randomUUID } from 'node:crypto';
import { chmodSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describeError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { encodeExactly } from '../../../util/files/editable-text.js';
import { removeFile } from '../../../util/files/folders.js';
import { LogOnce } from '../../../util/tasks/log-once.js';
import type { Service } from '../../../util/tasks/service-group.js';
import { WakeUp } from '../../../util/tasks/wake-up.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { writeConfigFile } from '../../templates/replace-file.js';
import { leadsTo } from '../ini.js';
import { pastRelay } from '../relayed/lane-text.js';
import { BriefRead } from './brief-read.js';
import type { IniWriter } from './ini-writer.js';
import type { ConfigLoader, ConfigSource } from './config-loader.js';
import type { WaitingClients } from '../../../util/tasks/waiting-clients.js';

export interface Staging {
  /** A folder in memory. */
  readonly folder: string;
  /** The option pgbouncer-timeout. */
  readonly timeout: Limit;
  readonly log: Log;
  readonly waitingClients?: WaitingClients;
  /** The hosts that `pgcm recover` has declared lost. If they return, they may accept commits as a cluster of their own. */
  readonly lostHosts?: () => readonly { readonly id: string; readonly address: string }[];
}

interface Unsaved {
  readonly text: string;
  readonly copy: string | undefined;
  /** The IDs of the lost hosts to which the file may still lead, and this text does not. */
  readonly leaves: readonly string[];
}

const RETRY_INTERVAL: Milliseconds = 1_000;

const never = new AbortController().signal;

/**
 * A configuration file of PgBouncer that changes without waiting for the disk. Each new text goes into a copy in memory,
 * which PgBouncer loads. The file itself is saved afterwards, however long that takes.
 *
 * A text that leaves a lost host gets no copy, so the RELOAD waits for the disk. Otherwise a power loss would send clients
 * that have used the recovered cluster back to the old one.
 */
export class StagedFile implements Service, ConfigSource, IniWriter {
  readonly name: string;
  readonly path: string;
  readonly folder: string;
  readonly #staging: Staging;
  readonly #loaders: readonly ConfigLoader[];
  readonly #reads = new BriefRead();
  readonly #due = new WakeUp();
  readonly #problems = new LogOnce();
  #text: string | undefined;
  #unsaved: Unsaved | undefined;
  readonly #left = new Set<string>();
  #saving: Promise<void> | undefined;

  constructor(path: string, loaders: readonly ConfigLoader[], staging: Staging) {
    this.name = `saving ${path}`;
    this.path = path;
    this.folder = join(staging.folder, `${basename(path)}.d`);
    this.#staging = staging;
    this.#loaders = loaders;
    for (const loader of loaders) loader.source = this;
  }

  get copy(): string | undefined {
    return this.#unsaved?.copy;
  }

  refresh<T>(read: () => Promise<T>): Promise<T | undefined> {
    return this.#reads.run(read);
  }

  write(text: string): Promise<'written' | 'unchanged'> {
    const outcome = text === this.#text ? 'unchanged' : 'written';
    this.#text = text;
    // An unchanged text is saved again, because somebody may have edited the file.
    if (this.#unsaved?.text !== text) {
      const leaves = this.#leftBy(text);
      this.#unsaved = { text, leaves, copy: leaves.length > 0 ? undefined : this.#newCopy(text) };
    }
    this.#due.now();
    return Promise.resolve(outcome);
  }

  untilSaved(signal: AbortSignal): Promise<void> {
    return runWithDeadline(`writing ${this.path}`, this.#staging.timeout, signal, () => this.#save());
  }

  async run(signal: AbortSignal): Promise<void> {
    const text =
      'pgcm keeps trying. Until then, a restart of PgBouncer loads an outdated file. Check this disk';
    const report = (error: string): void => this.#staging.log.error(events.routeError, { error }, text);
    const settle = async (on: AbortSignal): Promise<boolean> =>
      (await this.#problems.attempt(
        'save',
        () => this.untilSaved(on),
        report,
        () => on.aborted,
      )) === undefined &&
      (await this.#dropCopies(on).then(
        () => true,
        () => false,
      ));
    let isSettled = true;
    while ((await this.#due.wait(isSettled ? undefined : RETRY_INTERVAL, signal)) !== 'aborted') {
      await this.#staging.waitingClients?.giveWay(signal);
      isSettled = await settle(signal);
    }
    if (!isSettled || this.#unsaved !== undefined) await settle(AbortSignal.timeout(RETRY_INTERVAL));
  }

  #leftBy(text: string): readonly string[] {
    return (this.#staging.lostHosts?.() ?? []).flatMap(({ id, address }) => {
      if (this.#left.has(id)) return [];
      const { databases, otherwise } = leadsTo(pastRelay(text), address);
      return databases.size > 0 || otherwise !== undefined ? [] : id;
    });
  }

  /**
   * PgBouncer runs as another user, and shares no group with pgcm. So the copy is protected by its random name, in a
   * folder that others cannot list. The calls are synchronous, because a disk that hangs may occupy all threads.
   */
  #newCopy(text: string): string | undefined {
    const copy = join(this.folder, randomUUID());
    try {
      mkdirSync(this.folder, { recursive: true, mode: 0o700 });
      chmodSync(this.folder, 0o711);
      writeFileSync(copy, encodeExactly(text), { flag: 'wx' });
      chmodSync(copy, 0o644);
      return copy;
    } catch (error) {
      const text = `pgcm cannot write to ${this.folder}, so each new route waits for the disk`;
      if (this.#problems.isNew('copy', ''))
        this.#staging.log.warn(events.routeError, { error: describeError(error) }, text);
      return undefined;
    }
  }

  /** One write runs at a time. A caller that gives up does not end it. */
  async #save(): Promise<void> {
    while (this.#unsaved !== undefined) {
      const version = this.#unsaved;
      this.#saving ??= writeConfigFile(this.path, version.text, never)
        .then(() => {
          for (const id of version.leaves) this.#left.add(id);
          if (this.#unsaved === version) this.#unsaved = undefined;
        })
        .finally(() => (this.#saving = undefined));
      await this.#saving;
    }
  }

  async #dropCopies(signal: AbortSignal): Promise<void> {
    const unused = readdirSync(this.folder)
      .map((name) => join(this.folder, name))
      .filter((path) => path !== this.copy);
    try {
      await Promise.all(this.#loaders.map((loader) => loader.leaveCopy(signal)));
    } finally {
      await Promise.all(unused.map(removeFile));
    }
  }
}
