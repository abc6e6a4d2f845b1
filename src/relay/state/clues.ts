/**
 * PostgreSQL cannot list a session's custom settings, nor tell whether it has a seed. This file finds what in a text
 * could make such state, or notice its loss. What it cannot read is a doubt.
 */
import { CarryObstacle, type ObstacleReason } from '../obstacle.js';
import { ANY_NAME, holesIn, namesOnlyData, templateOf } from './dynamic-sql.js';
import { Lexer, type LexedStatement } from './lexer.js';

export const MOST_NAMES = 1_000;
/** PostgreSQL ignores the rest of a name. */
export const LONGEST_NAME = 63;
/** How far a construct may reach from its keyword. */
const REACH = 512;
const DEEPEST = 4;

/** Functions and settings that leave state which no query shows, or that run SQL which no text shows. */
const HAZARDS = new Map<string, ObstacleReason>([
  ['setseed', 'seed'],
  ['query_to_xml', 'opaque-code'],
  ['ts_stat', 'opaque-code'],
  ['ts_rewrite', 'opaque-code'],
  ['pg_backup_start', 'replication'],
  ['pg_start_backup', 'replication'],
  ['pg_replication_origin_session_setup', 'replication'],
]);
/** pg_settings hides the last three from most roles. */
const HAZARDOUS_SETTINGS =
  /^(?:(seed)|dynamic_library_path|extension_control_path|session_preload_libraries)$/;

/** The names of the built-in functions that are clues. */
export const TELLING_FUNCTIONS = `(?:${[...HAZARDS.keys()].join('|')}|set_config|current_setting|currval|lastval|random(?:_normal)?|array_s(?:ample|huffle)|(?:table|schema|database)_to_xml)(?:_and_xmlschema)?`;
const COMMANDS = '(?:re)?set|show|do|load|execute|prepare|function|procedure';

/** A text without a match has no clue. `UPDATE t SET a =` is too common to be one. */
export const ANY_CLUE = `u&|(?<![a-z_])(?:${TELLING_FUNCTIONS}|(?!(?<=^update [\\w."]+ )set [\\w"]+ =)(?:${COMMANDS}))(?!\\w)`;
const KEYWORDS = new RegExp(
  `(?<![\\w$])(?:u&(?=["'])|${TELLING_FUNCTIONS}(?![\\w$])|(?<![."])(?:${COMMANDS})(?![\\w$]))`,
  'g',
);

const PART = String.raw`(?:[\w$\x80-\uffff]+|"[^"]*")`;
const SETTING = new RegExp(String.raw`^ ?(?:(?:session|local)(?: (?!\.)|(?=")))?(${PART}(?: ?\. ?${PART})*)`);
const ARGUMENT =
  /^"? ?\( ?(?:cast ?\( ?(?=\S+ as ))?(?:'(\d+)'|\$(\d+))(?: ?:: ?(?:text|varchar)| as (?:text|varchar) ?\))? ?[,)]/;
const IS_LOCAL = /^"? ?\((?:[^()]|\([^()]*\))*, ?true ?\)/;
const START = String.raw`(?:^|\b(?:begin|then|else|loop) )`;
const AT_START = new RegExp(`${START}$`);
const ROUTINE = new RegExp(
  String.raw`${START}(?:do ?(?:'|language\b)|create (?:or replace )?(?:function|procedure)\b)`,
);
/** The conditions that include the error of currval. */
const CATCHES = /\b(?:when|or) "?(?:others|object_not_in_prerequisite_state|sqlstate)\b/;
// oxlint-disable-next-line no-control-regex
const WORDS = /[\w$\x01\x80-\uffff]+|"[^"]*"/g;

const WRITES = /\b(?:insert|update|delete|merge|truncate|copy|alter|create)\b/;

/** A statement that may write also has each key with this ending. Only those lead to triggers and defaults. */
export const WRITTEN = '!';

/** Equal for all spellings of a name. All unusual names share one. */
export function keyOf(name: string): string {
  if (name.includes(ANY_NAME)) return ANY_NAME;
  return /^[\w$]+$/.test(name) ? name.slice(0, LONGEST_NAME).toLowerCase() : '?';
}

export class Clues {
  doubt: CarryObstacle | undefined;
  /** The custom settings that it may set, and those that it reads. */
  readonly sets = new Set<string>();
  readonly reads = new Set<string>();
  /** The numbers of the parameters that name a setting. */
  readonly parameters = new Set<number>();
  /** The keys of the prepared statements that it executes, and of all names in it. */
  readonly executed = new Set<string>();
  readonly words = new Set<string>();
  /** Whether it sets a computed name for one transaction. That leaves an empty setting, or a seed. */
  setsAnyLocally = false;
  readsAny = false;
  readsRandom = false;
  readsSequence = false;
  catches = false;
  prepares = false;
  readonly #watched: ReadonlySet<string> | undefined;
  readonly #lexer = new Lexer((statement) => this.#read(statement, 0));
  /** In a body that is not quoted, $1 is no parameter of a Bind. */
  #hasRoutine = false;
  #writes = false;
  #previous: LexedStatement | undefined;

  /** @param watched the only keys that `words` gets */
  constructor(watched?: ReadonlySet<string>) {
    this.#watched = watched;
  }

  /** Reads a piece of a client's text. */
  push(text: string, isLast: boolean): this {
    this.#lexer.push(text, isLast);
    if (this.#lexer.hasFailed) this.#suspect('unknown-setting');
    return this;
  }

  /** Reads the body of a routine, in which EXECUTE runs a string. */
  body(text: string | undefined, depth = 1, check?: (code: string) => void): this {
    this.#previous = undefined;
    if (text === undefined || depth > DEEPEST) this.#suspect('opaque-code');
    else
      new Lexer((statement) => {
        check?.(statement.code);
        this.#read(statement, depth);
        this.#previous = statement;
      }).push(text, true);
    return this;
  }

  /** Notes the name of a setting. */
  name(name: string, list = this.sets): void {
    const lower = name.toLowerCase();
    const hazard = list === this.sets ? HAZARDOUS_SETTINGS.exec(lower) : null;
    if (hazard !== null) this.#suspect(hazard[1] === undefined ? 'library' : 'seed', lower);
    else if (/^[\w$]+(?:\.[\w$]+)+$/.test(lower) && lower.length < REACH) this.#add(list, lower);
    else if (/^\w*$/.test(lower)) return;
    else if (list === this.sets) this.#suspect('unknown-setting');
    else this.readsAny = true;
  }

  #read(statement: LexedStatement, depth: number): void {
    const { code, literals } = statement;
    const isRoutine = ROUTINE.test(code);
    this.#hasRoutine ||= isRoutine;
    this.#writes = WRITES.test(code) || (this.#writes && /^[,)]/.test(code));
    if (this.#watched?.size !== 0)
      for (const word of code.match(WORDS) ?? []) this.#word(keyOf(word.replaceAll('"', '')));
    for (const { 0: word, index } of code.matchAll(KEYWORDS)) {
      const after = code.slice(index + word.length, index + REACH);
      const isFirst = AT_START.test(code.slice(Math.max(0, index - 8), index));
      if (word === 'set' || word === 'reset' || word === 'show') this.#readSet(word, after, isFirst, depth);
      else if (word === 'set_config' || word === 'current_setting')
        this.#readCall(word, after, literals, this.#hasRoutine || depth > 0 || code.startsWith('prepare'));
      else if (word === 'execute') this.#readExecute(statement, index, depth);
      else if (word === 'load' && isFirst && /^ ?'/.test(after)) this.#suspect('library', 'LOAD');
      else if (word === 'prepare') this.prepares = true;
      else if (word === 'currval' || word === 'lastval') this.readsSequence = true;
      else if (/^(?:random|array_)/.test(word)) this.readsRandom = true;
      else if (/^(?:table|schema|database)_/.test(word)) this.#word(ANY_NAME);
      else if (word === 'u&') this.#suspect('unknown-setting');
      else {
        const hazard = HAZARDS.get(word.replace('_and_xmlschema', ''));
        if (hazard !== undefined) this.#suspect(hazard, word);
      }
    }
    this.catches ||= depth > 0 && CATCHES.test(code);
    if (isRoutine) this.#readRoutine(statement, depth);
  }

  #readRoutine({ code, literals, isWhole }: LexedStatement, depth: number): void {
    const languages = code.matchAll(/\blanguage ?(?:'(\d+)'|"?(\w+))/g);
    const isKnown = languages.every(([, index, name]) =>
      /^(?:plpgsql|sql)$/i.test(name ?? literals[Number(index)] ?? ''),
    );
    if (!isKnown || !isWhole) this.#suspect('opaque-code', 'LANGUAGE');
    for (const literal of literals) this.body(literal, depth + 1);
  }

  #readSet(word: string, after: string, isFirst: boolean, depth: number): void {
    const parts = SETTING.exec(after)?.[1]?.match(new RegExp(PART, 'g')) ?? [];
    const name = parts.map((part) => part.replaceAll('"', '').slice(0, LONGEST_NAME)).join('.');
    // Elsewhere, this is the column of an UPDATE, or a clause of ALTER that creates an empty setting.
    if (!isFirst && (word === 'show' || !/^[\w$]+\.[\w$.]+$/.test(name))) return;
    if (name.length > REACH / 2 || (depth > 0 && name === 'standard_conforming_strings'))
      this.#suspect('unknown-setting');
    this.name(name, word === 'show' ? this.reads : this.sets);
  }

  #readCall(word: string, after: string, literals: LexedStatement['literals'], isIndirect: boolean): void {
    const [, index, parameter] = ARGUMENT.exec(after) ?? [];
    const name = literals[Number(index)];
    if (!/^"? ?\(/.test(after)) return;
    if (name !== undefined) this.name(name, word === 'set_config' ? this.sets : this.reads);
    else if (word === 'current_setting') this.readsAny = true;
    else if (parameter !== undefined && !isIndirect) this.#add(this.parameters, Number(parameter));
    else if (IS_LOCAL.test(after)) this.setsAnyLocally = true;
    else this.#suspect('unknown-setting');
  }

  #readExecute({ code, literals }: LexedStatement, index: number, depth: number): void {
    const after = code.slice(index + 'execute'.length, depth === 0 ? index + REACH : undefined);
    if (/^ (?:on |(?:function|procedure) [\w."]+ ?\()/.test(after)) return;
    if (depth === 0) {
      this.#add(this.executed, keyOf(after.match(WORDS)?.[0].replaceAll('"', '') ?? ''));
      return;
    }
    const sql = templateOf(after, literals) ?? (index === 0 ? this.#assigned(after) : undefined);
    const hasRow = / using (?:new|old)(?:$|,| into)/.test(after);
    let holes = holesIn(sql ?? '');
    if (sql !== undefined)
      this.body(sql, depth + 1, (one) => (holes -= namesOnlyData(one, hasRow) ? holesIn(one) : 0));
    // Within quotes or a comment, quoted data is not safe.
    if (sql === undefined || holes > 0) this.#suspect('opaque-code', 'EXECUTE');
  }

  /** The template in a variable that the statement right before this EXECUTE has set. */
  #assigned(after: string): string | undefined {
    const [, variable] = /^ (\w+)(?:$| into | using )/.exec(after) ?? [];
    const { code = '', literals = [] } = this.#previous ?? {};
    const [, target, value = ''] = /(?:^|\b(?:begin|then|else|loop) )(\w+) ?:=(.*)/.exec(code) ?? [];
    return variable !== undefined && variable === target ? templateOf(value, literals) : undefined;
  }

  #word(key: string): void {
    if (this.#watched?.has(key) !== false) this.words.add(key);
    if (this.#writes && this.#watched?.has(key + WRITTEN) !== false) this.words.add(key + WRITTEN);
  }

  #add<Item>(list: Set<Item>, item: Item): void {
    if (list.size < MOST_NAMES) list.add(item);
    else this.#suspect('unknown-setting');
  }

  #suspect(reason: ObstacleReason, detail?: string): void {
    this.doubt ??= new CarryObstacle(reason, detail);
  }
}
