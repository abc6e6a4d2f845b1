import { ftruncateSync, openSync, readFileSync, readSync, writeSync } from 'node:fs';
import { OverrideTable, type SettingValues } from '../../src/adapters/pgbouncer/override-table.js';
import type { Bouncer, BouncerDatabase } from '../../src/domain/routing/bouncer.js';

/**
 * `config` is the config file that the proxy writes. `pause` is the file in which the simulated PgBouncer stores
 * whether it is paused.
 */
export interface BouncerFiles {
  readonly config: string;
  readonly pause: string;
}

const loginRetryOfFile = '15';

/**
 * Behaves like the admin console of a PgBouncer with one database and no clients. RELOAD reads the config file. PAUSE
 * and RESUME write a file and read it back, so that they take some time, as with a real PgBouncer.
 * The file operations are synchronous, because synchronous calls need less CPU time. CPU time is scarce here: many
 * simulated PgBouncers and their proxies share one process.
 */
export class SimulatedBouncer implements Bouncer {
  readonly overrides: OverrideTable = new OverrideTable(this);
  #databases: readonly BouncerDatabase[] = [];
  #loginRetry = loginRetryOfFile;
  #isPaused = false;
  /** The descriptor of the file that stores whether this PgBouncer is paused. */
  readonly #state: number;

  constructor(
    readonly name: string,
    private readonly files: BouncerFiles,
  ) {
    this.#state = openSync(files.pause, 'w+');
  }

  databases(): Promise<readonly BouncerDatabase[]> {
    return Promise.resolve(this.#databases.map((database) => ({ ...database, paused: this.#isPaused })));
  }

  /** There are no clients, so there are no pools. */
  pools(): Promise<[]> {
    return Promise.resolve([]);
  }

  pause(): Promise<void> {
    this.#keep(true);
    return Promise.resolve();
  }

  hold(): Promise<void> {
    return this.pause();
  }

  resume(): Promise<'resumed' | 'was-not-paused'> {
    const outcome = this.#isPaused ? 'resumed' : 'was-not-paused';
    this.#keep(false);
    return Promise.resolve(outcome);
  }

  reload(): Promise<void> {
    this.#databases = databasesIn(readFileSync(this.files.config, 'utf8'));
    this.#loginRetry = loginRetryOfFile;
    return Promise.resolve();
  }

  settings(): Promise<SettingValues> {
    return Promise.resolve(new Map([['server_login_retry', this.#loginRetry]]));
  }

  setting(name: string): Promise<string> {
    return Promise.resolve(name === 'server_login_retry' ? this.#loginRetry : '0');
  }

  set(name: string, value: string): Promise<void> {
    if (name === 'server_login_retry') this.#loginRetry = value;
    return Promise.resolve();
  }

  #keep(paused: boolean): void {
    const word = paused ? 'paused' : 'running';
    ftruncateSync(this.#state, writeSync(this.#state, word, 0));
    const readBack = Buffer.alloc(word.length);
    readSync(this.#state, readBack, 0, word.length, 0);
    this.#isPaused = readBack.toString() === 'paused';
  }
}

/** Reads the lines `name = host=... port=... dbname=...` in the section `[databases]`. */
export function databasesIn(ini: string): BouncerDatabase[] {
  const section = /^\[databases\]\n([^[]*)/m.exec(ini)?.[1] ?? '';
  return [...section.matchAll(/^(\w+) = host=(\S+) port=(\d+)/gm)].map(([, name = '', host, port]) => ({
    name,
    host,
    port: Number(port),
    paused: false,
  }));
}
