import { dirname } from 'node:path';
import { hasCode } from '../../../domain/errors.js';
import type { ConsoleClient } from '../console-connection.js';

/** Sends RELOAD directly after `whenReady` has resolved. */
type SendReload = (whenReady: () => Promise<unknown>, signal: AbortSignal) => Promise<void>;

/** Where the newest configuration is. */
export interface ConfigSource {
  readonly path: string;
  /** The folder of all copies, including those of an earlier process. */
  readonly folder: string;
  /** A copy that is newer than `path`, if there is one. */
  readonly copy: string | undefined;
  /** Waits until `path` has the newest text. @throws PgcmError */
  untilSaved(signal: AbortSignal): Promise<void>;
}

/** RELOAD can answer OK without having read its file. If it has, it resets this harmless setting. */
const MARK = { name: 'dns_nxdomain_ttl', value: '14.5' };

/** Reloads one PgBouncer. Its setting `conffile` says which file RELOAD and SIGHUP read. */
export class ConfigLoader {
  /** Without it, PgBouncer reads the file that it was started with. */
  source: ConfigSource | undefined;
  readonly #console: Pick<ConsoleClient, 'ask'>;
  readonly #sendReload: SendReload;
  /** True once PgBouncer has loaded a copy. In a container, for example, it cannot. */
  #readsCopies = false;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(console: Pick<ConsoleClient, 'ask'>, sendReload: SendReload) {
    this.#sendReload = sendReload;
    this.#console = console;
  }

  get readsCopies(): boolean {
    return this.#readsCopies;
  }

  /** @param whenReady waits for a moment at which RELOAD does no harm */
  reload(whenReady: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
    const { source } = this;
    const reload = (): Promise<void> => this.#sendReload(whenReady, signal);
    if (source === undefined) return reload();
    return this.#serially(async () => {
      if (await this.#loadCopy(source, reload, signal)) return;
      await this.#useFile(source, signal);
      await source.untilSaved(signal);
      await reload();
    });
  }

  /** Points PgBouncer to its own file again, unless that is outdated. This needs no RELOAD. */
  leaveCopy(signal: AbortSignal): Promise<void> {
    return this.#serially(async () => {
      if (this.source !== undefined && this.source.copy === undefined)
        await this.#useFile(this.source, signal);
    });
  }

  async #loadCopy(
    { copy, path, folder }: ConfigSource,
    reload: () => Promise<void>,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (copy === undefined) return false;
    if (this.#readsCopies) {
      await this.#set('conffile', copy, signal);
      await reload();
      return true;
    }
    // Another file may include pgcm's, and add settings of its own.
    const used = await this.#setting('conffile', signal);
    if (used !== path && dirname(used) !== folder) return false;
    try {
      await this.#set(MARK.name, MARK.value, signal);
      await this.#set('conffile', copy, signal);
      await reload();
      this.#readsCopies = (await this.#setting(MARK.name, signal)) !== MARK.value;
    } catch (error) {
      if (!hasCode(error, 'refused')) throw error;
    }
    return this.#readsCopies;
  }

  async #useFile({ path, folder }: ConfigSource, signal: AbortSignal): Promise<void> {
    if (dirname(await this.#setting('conffile', signal)) === folder)
      await this.#set('conffile', path, signal);
  }

  async #setting(name: string, signal: AbortSignal): Promise<string> {
    const rows = await this.#console.ask('SHOW CONFIG', signal);
    return String(rows.find(({ key }) => key === name)?.['value']);
  }

  async #set(name: string, value: string, signal: AbortSignal): Promise<void> {
    await this.#console.ask(`SET ${name}='${value.replaceAll("'", "''")}'`, signal);
  }

  #serially(work: () => Promise<void>): Promise<void> {
    const done = this.#queue.then(work);
    this.#queue = done.catch(() => undefined);
    return done;
  }
}
