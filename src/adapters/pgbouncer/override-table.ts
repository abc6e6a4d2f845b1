import {
  overrideOwners,
  type OverrideOwner,
  type Overrides,
  type Wishes,
} from '../../domain/routing/overrides.js';
import { runWatched } from '../../util/time/deadline.js';

export type SettingValues = ReadonlyMap<string, string>;

/** SHOW CONFIG and SET. Each has a time limit of its own. */
export interface SettingsConsole {
  readonly name: string;
  settings(signal: AbortSignal): Promise<SettingValues>;
  set(name: string, value: string, signal: AbortSignal): Promise<void>;
}

/** A setting that this process has changed. */
interface Changed {
  readonly usual: string;
  /** A SET without an answer may still have arrived, so two values are possible. */
  readonly values: readonly string[];
}

/** `sessionIni` always writes these values. So they need not be read while clients wait. */
const USUAL_FOR_SESSIONS: Readonly<Record<string, string>> = { pool_mode: 'session', server_fast_close: '0' };

/** These owners mean the sessions of that moment. Their wishes are never repeated, because that would close others. */
const SESSION_OWNERS: readonly OverrideOwner[] = ['closing-sessions', 'outdated-sessions'];

const LASTING_OWNERS = overrideOwners.filter((owner) => !SESSION_OWNERS.includes(owner));

/** These owners disconnect waiting clients, which the route of a RELOAD may be about to serve. */
const ENDING_WAITS: readonly OverrideOwner[] = ['overdue-clients', 'refused-logins'];

const AFTER_RELOAD = LASTING_OWNERS.filter((owner) => !ENDING_WAITS.includes(owner));

/** An aborted SET could still arrive after the SET that undoes it. */
const never = new AbortController().signal;

/** See `Overrides`. The values are only in PgBouncer's memory, so a RELOAD ends those of a process that has died. */
export class OverrideTable implements Overrides {
  readonly #console: SettingsConsole;
  readonly #wishes = new Map<OverrideOwner, Wishes>();
  /** The settings that each owner's calls have yet to change. */
  readonly #pending = new Map<OverrideOwner, ReadonlySet<string>>();
  readonly #changed = new Map<string, Changed>();
  #hasReloaded = false;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(console: SettingsConsole) {
    this.#console = console;
  }

  /** Until then, PgBouncer may have the overrides of an earlier process. */
  get hasReloaded(): boolean {
    return this.#hasReloaded;
  }

  async declare(owner: OverrideOwner, wishes: Wishes, signal: AbortSignal): Promise<void> {
    const names = new Set([...this.#namesOf(owner), ...Object.keys(wishes)]);
    if (names.size === 0) return;
    this.#wishes.set(owner, wishes);
    this.#pending.set(owner, names);
    await this.#inTurn(() => this.#apply([owner], signal), signal);
  }

  withdraw(owner: OverrideOwner, signal: AbortSignal): Promise<void> {
    return this.declare(owner, {}, signal);
  }

  stateOf(owner: OverrideOwner): ReturnType<Overrides['stateOf']> {
    if (this.#pending.has(owner)) return 'pending';
    return this.#namesOf(owner).length > 0 ? 'declared' : 'none';
  }

  reconcile(signal: AbortSignal): Promise<void> {
    return this.#inTurn(() => this.#apply(LASTING_OWNERS, signal), signal);
  }

  /**
   * Runs `send`, which sends RELOAD, and applies the wishes again.
   * @param isPaused every command would then delay the RESUME. So only the limits that would end the wait are lifted.
   */
  reload(send: () => Promise<unknown>, isPaused: boolean, signal: AbortSignal): Promise<void> {
    return this.#inTurn(async () => {
      await send();
      this.#hasReloaded = true;
      // The RELOAD itself has succeeded, and the next `reconcile` tries again.
      await this.#apply(isPaused ? ['outage'] : AFTER_RELOAD, signal).catch(() => undefined);
    }, signal);
  }

  /** All settings, as they are and as they would be without any wish. */
  read(signal: AbortSignal): Promise<{ readonly present: SettingValues; readonly usual: SettingValues }> {
    return this.#inTurn(async () => {
      const present = await this.#console.settings(signal);
      return {
        present,
        usual: new Map([...present].map(([name, value]) => [name, this.#usual(name, value)])),
      };
    }, signal);
  }

  #namesOf(owner: OverrideOwner): readonly string[] {
    return [...Object.keys(this.#wishes.get(owner) ?? {}), ...(this.#pending.get(owner) ?? [])];
  }

  async #apply(owners: readonly OverrideOwner[], signal: AbortSignal): Promise<void> {
    // A call that comes meanwhile gets its own turn.
    const pending = new Map(this.#pending);
    const ranked = overrideOwners.map((owner) => this.#wishes.get(owner) ?? {});
    let settings: SettingValues | undefined;
    for (const name of new Set(owners.flatMap((owner) => this.#namesOf(owner)))) {
      signal.throwIfAborted();
      const wish = ranked.find((wishes) => name in wishes)?.[name];
      const fixed = USUAL_FOR_SESSIONS[name];
      if (fixed !== undefined) await this.#console.set(name, valueOf(wish, fixed), never);
      else if (wish !== undefined || this.#changed.has(name)) {
        settings ??= await this.#console.settings(signal);
        const present = settings.get(name);
        if (present !== undefined) await this.#change(name, present, wish);
      }
    }
    for (const owner of owners)
      if (this.#pending.get(owner) === pending.get(owner)) this.#pending.delete(owner);
  }

  async #change(name: string, present: string, wish: Wishes[string] | undefined): Promise<void> {
    const usual = this.#usual(name, present);
    const value = valueOf(wish, usual);
    if (!isSame(value, present)) {
      this.#changed.set(name, { usual, values: [present, value] });
      await this.#console.set(name, value, never);
    }
    if (isSame(value, usual)) this.#changed.delete(name);
    else this.#changed.set(name, { usual, values: [value] });
  }

  /** A value that this process has not set comes from a RELOAD, a restart or an administrator. */
  #usual(name: string, present: string): string {
    const changed = this.#changed.get(name);
    return changed?.values.some((value) => isSame(value, present)) === true ? changed.usual : present;
  }

  /** Nothing comes between a read and its SET. A caller that gives up returns at once, but its SET keeps the turn. */
  #inTurn<T>(work: () => Promise<T>, signal: AbortSignal): Promise<T> {
    const what = `PgBouncer at ${this.#console.name}: adjusting its settings`;
    const noLimit = () => (): void => undefined;
    return runWatched(what, noLimit, signal, () => {
      const done = this.#queue.then(work);
      this.#queue = done.catch(() => undefined);
      return done;
    });
  }
}

function valueOf(wish: Wishes[string] | undefined, usual: string): string {
  return typeof wish === 'function' ? wish(usual) : (wish ?? usual);
}

/** PgBouncer shows a time with at most six digits. */
function isSame(one: string, other: string): boolean {
  return one === other || Math.abs(Number(one) - Number(other)) <= Number(one) * 1e-5;
}
