import { CarryObstacle, type ObstacleReason } from '../obstacle.js';
import { stringAt, valuesAt } from '../wire/frames.js';
import { ANY_CLUE, Clues, keyOf, LONGEST_NAME, MOST_NAMES } from './clues.js';
import { IMPLICIT, type StateLoss, type CodeReach, type StoredCode } from './stored-code.js';

/** How much of a message the relay looks at in one piece. It keeps no longer unnamed statement. */
export const WINDOW = 65_536;

/** The OIDs of the functions for large objects, which is what drivers use the function call message for. */
const LARGE_OBJECTS = new Set([715, 952, 953, 954, 955, 956, 957, 958, 964, 1004, 3170, 3171, 3172]);

/** The reported settings that decide what a literal means. */
const LITERAL_SETTINGS = /^(?:client_encoding|DateStyle|IntervalStyle|TimeZone)$/;
/** With these, the lexer could miss the end of a literal. In such an encoding, a character can end in a backslash. */
const OTHER_QUOTING =
  /^(?:standard_conforming_strings off|client_encoding (?:SJIS|SHIFT_JIS_2004|BIG5|GBK|GB18030|UHC|JOHAB))$/;

const REASONS: Readonly<Record<StateLoss, ObstacleReason>> = {
  sequence: 'sequence-value',
  setting: 'unknown-setting',
  seed: 'seed',
  statement: 'prepared-statement',
};

const SIEVE = new RegExp(ANY_CLUE, 'i');
const NONE: readonly never[] = [];
const NOTHING: ReadonlySet<string> = new Set();

export interface KeptStatement {
  readonly name: string;
  readonly text: string;
  /** Whether an empty statement stands in for it. */
  readonly isLost: boolean;
}

/** A slice would keep the whole text of its statement in memory. */
const copyOf = (text: string): string => Buffer.from(text, 'latin1').toString('latin1');

/** What a session's messages show about the state that PostgreSQL cannot list. */
export class StateEvidence {
  readonly names = new Set<string>();
  /** It lasts, because nothing can show that such state is gone. */
  doubt: CarryObstacle | undefined;
  code: StoredCode | undefined;
  /** Its text is undefined if it is too long to keep. */
  unnamed: { readonly text: string | undefined; readonly parameters: readonly number[] } | undefined;
  /** Whether a literal may now mean something else than when its statement was prepared. */
  literals = { named: false, unnamed: false };
  /** An opaque routine that the session may have run, if it has loaded PL/pgSQL. */
  #plpgsqlDoubt: string | undefined;
  /** What a move would leave behind, and what one has. The session is closed before it could notice. */
  readonly #risks: Set<StateLoss> = new Set(['sequence']);
  #losses: readonly StateLoss[] = NONE;
  #lostStatements = new Set<string>();
  /** The routines that the relay had read, and that have been removed since this backend's login. */
  #knownRemovals = 0;
  /** For each statement that has any, the parameters that name a setting. */
  readonly #naming = new Map<string, readonly number[]>();
  /** The same for all unnamed statements that are under way, of which any may be the one that a Bind gets. */
  #unnamedNaming: readonly number[] = NONE;
  /** The same for a Parse since the last Sync. If that fails, its Bind is skipped. */
  #fresh: { readonly name: string; readonly parameters: readonly number[] } | undefined;
  readonly #executed = new Set<string>();
  #hasPrepared = false;
  /** Those of the long text that is under way. */
  #clues: Clues | undefined;
  #hasTextEnded = false;
  #statement = '';
  readonly #dropUnnamed = (): void => {
    this.unnamed = undefined;
    this.#lostStatements.delete('');
  };

  /** Takes a new reading of the database's code. The session may have run any earlier version. */
  learn(code: StoredCode): void {
    const earlier = this.code ?? code;
    this.code = code;
    // The relay has not watched for a name that is new.
    this.#meet((reach, kind) => [
      IMPLICIT,
      ...(earlier === code ? NONE : reach.keys().filter((key) => !earlier[kind].has(key))),
    ]);
    if (earlier === code) return;
    this.#note(earlier.names.difference(code.names));
    this.#knownRemovals += earlier.versions.difference(code.versions).size;
  }

  /**
   * Takes PostgreSQL's count of what has been removed since this backend's login. Code that came and went between two
   * readings may have left state, but is no longer there to use it.
   */
  counted(routines: number, hasLostOthers: boolean): void {
    const isUnseen = routines > this.#knownRemovals || routines < 0;
    if (isUnseen || hasLostOthers) this.#risks.add('setting');
    if (isUnseen) this.#risks.add('seed');
  }

  /** @throws CarryObstacle if the session cannot be carried */
  check(hasPlpgsql: boolean): void {
    if (hasPlpgsql && this.#plpgsqlDoubt !== undefined) this.#suspect('opaque-code', this.#plpgsqlDoubt);
    if (this.doubt !== undefined) throw this.doubt;
    for (const loss of this.#risks) {
      const name = this.code?.notices[loss].get(IMPLICIT);
      if (name !== undefined) throw new CarryObstacle(REASONS[loss], name);
    }
  }

  moved(
    { statements, unnamed }: { statements: readonly KeptStatement[]; unnamed: KeptStatement | string },
    hasUnnamed: boolean,
  ): void {
    const all = typeof unnamed === 'string' ? statements : [...statements, unnamed];
    const isLost = (one: KeptStatement): boolean => one.isLost || this.isLost(one.name);
    this.#losses = [...this.#risks, ...(statements.some(isLost) ? (['statement'] as const) : NONE)];
    const lost = new Set([...all.filter(isLost).map(({ name }) => name), ...(hasUnnamed ? NONE : [''])]);
    this.#lostStatements = lost;
    // One statement can EXECUTE another.
    for (let size = -1; size < lost.size;) {
      size = lost.size;
      for (const { name, text } of all) if (this.#noticed(this.#cluesOf(text)) !== undefined) lost.add(name);
    }
    this.#knownRemovals = 0;
  }

  isLost(statement: string): boolean {
    return this.#lostStatements.has(statement);
  }

  /** Takes a ParameterStatus. */
  reported([setting = '', value = '']: readonly string[]): void {
    if (OTHER_QUOTING.test(`${setting} ${value}`)) this.#suspect('unknown-setting', setting);
    if (LITERAL_SETTINGS.test(setting)) this.literals = { named: this.#hasPrepared, unnamed: true };
  }

  /** Call this when all messages have been answered. */
  settle(): void {
    this.#unnamedNaming = this.unnamed?.parameters ?? NONE;
  }

  /**
   * Reads a window of a client's message.
   * @returns what to do once the server has carried the message out
   * @throws CarryObstacle if the message needs what a move has left behind
   */
  read(type: string, body: Buffer, isFirst: boolean, isLast: boolean): (() => void) | undefined {
    if (type === 'Q' || type === 'P') return this.#readText(type, body, isFirst, isLast);
    if (type === 'S') this.#fresh = undefined;
    if (!isFirst) return undefined;
    if (type === 'B') this.#readBind(body);
    if (type === 'F' && !(body.length >= 4 && LARGE_OBJECTS.has(body.readInt32BE())))
      this.#suspect('opaque-code', 'function call');
    if ((type !== 'D' && type !== 'C') || body[0] !== 0x53) return undefined;
    const name = stringAt(body, 1).slice(0, LONGEST_NAME);
    if (type === 'D') return void this.#use(name);
    const closed = this.#naming.get(name);
    // A later Parse may have taken the name again.
    return name === ''
      ? this.#dropUnnamed
      : () => this.#naming.get(name) === closed && this.#naming.delete(name);
  }

  #cluesOf(text: string): Clues | undefined {
    return (this.code?.sieve ?? SIEVE).test(text) ? this.#newClues().push(text, true) : undefined;
  }

  #newClues(): Clues {
    return new Clues(this.code?.watched ?? NOTHING);
  }

  #readText(type: string, body: Buffer, isFirst: boolean, isLast: boolean): (() => void) | undefined {
    const start = isFirst && type === 'P' ? body.indexOf(0) + 1 : 0;
    if (isFirst) {
      this.#statement = start > 1 ? body.toString('latin1', 0, Math.min(start - 1, LONGEST_NAME)) : '';
      this.#hasTextEnded = false;
      // The text's beginning is not in this window.
      if (type === 'P' && start === 0) this.#suspect('unknown-setting');
    }
    const text = this.#hasTextEnded ? '' : stringAt(body, start);
    this.#hasTextEnded ||= start + text.length < body.length;
    const clues =
      isFirst && isLast ? this.#cluesOf(text) : (this.#clues ??= this.#newClues()).push(text, isLast);
    if (!isLast) return undefined;
    this.#clues = undefined;
    if (clues !== undefined) this.#judge(clues);
    if (type === 'Q') return this.#dropUnnamed;
    const name = this.#statement;
    const parameters = clues === undefined || clues.parameters.size === 0 ? NONE : [...clues.parameters];
    this.#fresh = { name, parameters };
    if (name === '') {
      if (parameters !== NONE) this.#unnamedNaming = [...new Set([...this.#unnamedNaming, ...parameters])];
      return () => {
        this.unnamed = { text: isFirst ? text : undefined, parameters };
        this.literals.unnamed = false;
        this.#lostStatements.delete('');
      };
    }
    this.#hasPrepared = true;
    if (parameters !== NONE) {
      // If this Parse fails, the earlier one stays.
      if (this.#naming.size >= MOST_NAMES) this.#suspect('unknown-setting');
      else this.#naming.set(name, [...new Set([...(this.#naming.get(name) ?? NONE), ...parameters])]);
      this.#checkExecuted();
    }
    return this.isLost(name) ? () => this.#lostStatements.delete(name) : undefined;
  }

  #judge(clues: Clues): void {
    this.#note(clues.sets);
    const loss = this.#noticed(clues);
    if (loss !== undefined) throw new CarryObstacle(REASONS[loss]);
    this.#note(clues.reads);
    this.doubt ??= clues.doubt;
    this.#hasPrepared ||= clues.prepares;
    if (clues.setsAnyLocally) this.#risks.add('setting').add('seed');
    if (clues.words.size > 0) this.#meet(() => clues.words);
    if (clues.executed.size === 0) return;
    for (const key of clues.executed)
      this.#executed.add(this.#executed.size < MOST_NAMES ? copyOf(key) : '?');
    this.#checkExecuted();
  }

  /** Notes that the session may run the code with these keys. */
  #meet(
    keysOf: (reach: CodeReach, kind: 'opaque' | 'opaquePlpgsql' | 'setsAnyLocally') => Iterable<string>,
  ): void {
    const [opaque, plpgsql, local] = (['opaque', 'opaquePlpgsql', 'setsAnyLocally'] as const).map((kind) => {
      const reach = this.code?.[kind];
      return reach && [...keysOf(reach, kind)].map((key) => reach.get(key)).find(Boolean);
    });
    if (opaque !== undefined) this.#suspect('opaque-code', opaque);
    this.#plpgsqlDoubt ??= plpgsql;
    if (local !== undefined) this.#risks.add('setting').add('seed');
  }

  /** The loss that a text could notice. */
  #noticed(clues: Clues | undefined): StateLoss | undefined {
    const { code } = this;
    if (clues === undefined || code === undefined || this.#losses === NONE) return undefined;
    const isOpaque = clues.doubt?.reason === 'opaque-code';
    const isNew = (name: string): boolean => !this.names.has(name) && !code.names.has(name);
    if (this.#lostStatements.values().some((name) => name !== '' && isExecuted(name, clues.executed)))
      return 'statement';
    const direct: Record<StateLoss, boolean> = {
      sequence: clues.catches && (clues.readsSequence || code.readsSequence || isOpaque),
      setting: isOpaque || clues.readsAny || clues.reads.values().some(isNew),
      seed: isOpaque || clues.readsRandom,
      statement: isOpaque,
    };
    return this.#losses.find(
      (loss) => direct[loss] || clues.words.values().some((key) => code.notices[loss].has(key)),
    );
  }

  /** EXECUTE can run a driver's statement, with arguments that are expressions. */
  #checkExecuted(): void {
    if (this.#naming.keys().some((name) => isExecuted(name, this.#executed)))
      this.#suspect('unknown-setting');
  }

  /** @returns the parameters of a statement that name a setting */
  #use(name: string): readonly number[] {
    const isFresh = this.#fresh?.name === name;
    if (!isFresh && this.isLost(name)) throw new CarryObstacle('prepared-statement', name);
    if (name !== '') return this.#naming.get(name) ?? NONE;
    return isFresh ? (this.#fresh?.parameters ?? NONE) : this.#unnamedNaming;
  }

  #readBind(body: Buffer): void {
    if (this.#naming.size + this.#unnamedNaming.length + this.#lostStatements.size === 0) return;
    const start = body.indexOf(0) + 1;
    const name = stringAt(body, start);
    const naming = this.#use(name.slice(0, LONGEST_NAME));
    if (naming.length === 0) return;
    const clues = new Clues();
    try {
      const formats = start + name.length + 1;
      const values = valuesAt(body, formats + 2 + 2 * body.readUInt16BE(formats), Math.max(...naming));
      for (const value of naming.map((number) => values[number - 1] ?? '')) {
        clues.name(value);
        // That is what a parameter of the type `name` keeps.
        clues.name(value.slice(0, LONGEST_NAME).replace(/\.$/, ''));
      }
    } catch {
      this.#suspect('unknown-setting');
    }
    this.doubt ??= clues.doubt;
    this.#note(clues.sets);
  }

  #note(names: ReadonlySet<string>): void {
    for (const name of names) {
      if (this.names.has(name)) continue;
      if (this.names.size >= MOST_NAMES) this.#suspect('unknown-setting');
      else this.names.add(copyOf(name));
    }
  }

  #suspect(reason: ObstacleReason, detail?: string): void {
    this.doubt ??= new CarryObstacle(reason, detail);
  }
}

const isExecuted = (name: string, keys: ReadonlySet<string>): boolean =>
  keys.has('?') || keys.has(keyOf(name));
