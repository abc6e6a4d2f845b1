/** Asks a backend for the state of its session. */
import { monotonic } from '../../util/time/clock.js';
import { CarryObstacle, type ObstacleReason } from '../obstacle.js';
import type { Backend, BackendRow } from '../wire/backend.js';
import { frame } from '../wire/frames.js';
import type { FirstLogin } from '../wire/login.js';
import type { StoredCodeCache } from './code-cache.js';
import type { KeptStatement, StateEvidence } from './evidence.js';
import { Lexer, type LexedStatement } from './lexer.js';
import { IS_PRELOADED, IS_STATELESS } from './libraries.js';
import * as ask from './questions.js';

export interface CarriedStatement extends KeptStatement {
  readonly isFromSql: boolean;
  /** The bodies of its ParameterDescription and its RowDescription. */
  readonly parameters: string;
  readonly columns: string;
}

export interface CarriedState {
  /** The settings that the session has set. */
  readonly settings: Readonly<Record<string, string>>;
  /** The custom settings that have a value. PostgreSQL does not tell where that came from. */
  readonly custom: Readonly<Record<string, string>>;
  readonly encoding: string;
  readonly authorization: string | undefined;
  readonly role: string;
  /** One setting of each loaded library with hooks. The next backend must have it from its start. */
  readonly libraries: readonly string[];
  /** `restoreState` replaces those that no longer parse. */
  readonly statements: CarriedStatement[];
  readonly unnamed: CarriedStatement | 'none' | 'lost';
}

export interface StateSource {
  readonly backend: Backend;
  readonly login: FirstLogin;
  readonly evidence: StateEvidence;
  readonly codes: StoredCodeCache;
}

const removals = (...catalogs: readonly string[]): string =>
  `ARRAY[${catalogs.flatMap((name) => ['updated', 'deleted'].map((kind) => `pg_stat_get_tuples_${kind}('${name}'::regclass)`)).join()}]`;

/** PostgreSQL's counts of the versions of routines and views that were removed, and of other expressions. */
const REMOVALS = `${removals('pg_proc', 'pg_rewrite')},
  ${removals('pg_attrdef', 'pg_constraint', 'pg_policy', 'pg_trigger', 'pg_event_trigger', 'pg_operator', 'pg_cast')}`;
/** In version 14, reading them would make each login wait for the collector. */
const removalsOf = (backend: Backend): string =>
  backend.parameters.get('server_version')?.startsWith('14') === true ? 'NULL, NULL' : REMOVALS;
const removalsAtLogin = new WeakMap<Backend, BackendRow>();
const sumOf = (array = ''): number => array.match(/\d+/g)?.reduce((sum, one) => sum + Number(one), 0) ?? 0;

/** It has no operator and no sort, for which a new backend would have to fill its caches. */
const AT_LOGIN = `SET LOCAL statement_timeout = 0; ${ask.READ_COMMITTED}; SET LOCAL search_path = pg_catalog, pg_temp;
  SET LOCAL jit = off; SET LOCAL client_encoding = 'SQL_ASCII';
  SELECT oideq(setdatabase, 0), oideq(setrole, 0), setconfig FROM pg_db_role_setting
  WHERE (oideq(setrole, 0) OR nameeq(pg_get_userbyid(setrole), session_user)) AND (oideq(setdatabase, 0)
    OR oideq(setdatabase, (SELECT oid FROM pg_database WHERE nameeq(datname, current_database()))))`;

/**
 * Call this right after a login. There is no unnamed statement yet, so a simple query will do. `defaults` is what
 * ALTER ROLE and ALTER DATABASE have set, and RESET goes back to.
 */
export async function readLogin(backend: Backend): Promise<{ defaults: string }> {
  const { results, error } = await backend.ask([frame('Q', `${AT_LOGIN}; SELECT ${removalsOf(backend)}`)]);
  if (error !== undefined) throw new CarryObstacle('unreadable', error);
  const [rows = [], [counts = []] = []] = results.slice(-2);
  const defaults = rows.map(String).sort().join();
  if (/[{,]seed=/.test(defaults)) throw new CarryObstacle('seed');
  removalsAtLogin.set(backend, counts);
  return { defaults };
}

const NO_SUCH_STATEMENT = '26000';
const MOST_STALE = 100;
const STALE_CLASSES = ['0A', '22', '3F', '42'];

const IDENTITY = [ask.statement('SHOW role'), ask.statement('SHOW statement_timeout')];
const AS_LOGIN_USER = ask.statement('SET LOCAL SESSION AUTHORIZATION DEFAULT');
const WITHOUT_ROLE = ask.statement('SET LOCAL ROLE NONE');

/** This runs with the client's search_path, which it must not hide. */
const SETTINGS =
  ask.statement(`SELECT name, pg_catalog.current_setting(name), source FROM pg_catalog.pg_settings
  WHERE source OPERATOR(pg_catalog.=) 'session' OR name OPERATOR(pg_catalog.~~) '%.%'`);
const NOT_CARRIED = /^(?:transaction_(?:isolation|read_only|deferrable)|client_encoding)$/;

const TIES: readonly (readonly [ObstacleReason, string])[] = [
  ['listen', 'pg_listening_channels()'],
  ['advisory-lock', "pg_lock_status() WHERE locktype = 'advisory' AND pid = pg_backend_pid()"],
  [
    'temporary-object',
    "pg_depend WHERE refclassid = 'pg_namespace'::regclass AND refobjid = pg_my_temp_schema()",
  ],
  ['held-cursor', 'pg_cursor() WHERE is_holdable'],
  ['replication', 'pg_get_replication_slots() WHERE active_pid = pg_backend_pid()'],
];
/** A standby does not count what it replays. */
const facts = (backend: Backend): Buffer =>
  ask.statement(`SELECT ${removalsOf(backend)},
    current_setting('track_counts')::bool AND NOT pg_is_in_recovery(),
    ${TIES.map(([, from]) => `EXISTS (SELECT FROM ${from})`).join()}`);
const STATEMENTS = ask.statement(`SELECT name, statement, from_sql FROM pg_prepared_statement()
  WHERE name <> '${ask.OWN_STATEMENT}' ORDER BY prepare_time`);
const CUSTOM = "SELECT name, current_setting(name, true) FROM unnest(string_to_array($1, ' ')) AS name";

/** Leaves the session as it was. @throws CarryObstacle if it cannot be carried */
export async function readState(source: StateSource): Promise<CarriedState> {
  const { backend, login, evidence, codes } = source;
  const idleSince = monotonic();
  const user = backend.parameters.get('session_authorization');
  const authorization = user === login.user ? undefined : user;
  const namesNow = (): string => [...evidence.names.union(evidence.code?.names ?? new Set())].join(' ');
  const names = namesNow();
  const questions = [
    // Some settings are hidden from a lesser role.
    ...(authorization === undefined ? [] : [AS_LOGIN_USER]),
    WITHOUT_ROLE,
    SETTINGS,
    ask.CATALOG_ONLY,
    facts(backend),
    STATEMENTS,
    ask.statement(CUSTOM, names),
  ];
  const head = (isTimed: boolean): Buffer[] => [
    ask.UNCONVERTED,
    ...IDENTITY,
    ...(isTimed ? [] : [ask.NO_TIMEOUT]),
  ];
  // Turning the timeout off hides whether the session has set it. So do that only if it strikes.
  let answer = await ask.askAside(backend, [...head(true), ...questions]);
  for (let tries = 0; answer.error === ask.QUERY_CANCELED && tries < 3; tries += 1)
    answer = await ask.askAside(backend, [...head(false), ...questions]);
  if (answer.error !== undefined) throw new CarryObstacle('unreadable', answer.error);
  const [role = '', timeout = ''] = answer.results.slice(1, 3).map(([row]) => row?.[0]);
  const [settings = [], , [[routines, others, isCounted, ...ties] = []] = [], statements = [], values = []] =
    answer.results.slice(-6);

  const [tie] = TIES[ties.indexOf('t')] ?? [];
  if (tie !== undefined) throw new CarryObstacle(tie);
  evidence.learn(await codes.since(backend, login.database, idleSince, evidence.code));
  const [firstRoutines, firstOthers] = removalsAtLogin.get(backend) ?? [];
  const hasLostOthers = isCounted !== 't' || others === undefined || others !== firstOthers;
  evidence.counted(sumOf(routines) - sumOf(firstRoutines), hasLostOthers);
  const listed = new Set(settings.map(([name = '']) => name.toLowerCase()));
  evidence.check(listed.has('plpgsql.variable_conflict'));
  const late = names === namesNow() ? undefined : ask.statement(CUSTOM, namesNow());
  const custom = late === undefined ? values : await ask.askCatalog(backend, late);

  const own = settings.filter(([name = '', , from]) => from === 'session' && !NOT_CARRIED.test(name));
  const libraries = new Map([...listed].map((name) => [name.slice(0, Math.max(0, name.indexOf('.'))), name]));
  for (const prefix of libraries.keys()) {
    if (prefix === '' || IS_STATELESS.test(prefix)) libraries.delete(prefix);
    else if (!IS_PRELOADED.test(prefix)) throw new CarryObstacle('library', prefix);
  }
  return {
    settings: recordOf(own.map(([name, value]) => [name, name === 'statement_timeout' ? timeout : value])),
    custom: recordOf(custom.filter(([name = '']) => !listed.has(name))),
    encoding: backend.parameters.get('client_encoding') ?? '',
    authorization,
    role,
    libraries: [...libraries.values()],
    statements: await readStatements(source, statements),
    unnamed: await readUnnamed(source),
  };
}

function recordOf(rows: readonly BackendRow[]): Record<string, string> {
  return Object.fromEntries(
    rows.flatMap(([name = '', value]) => (value === undefined ? [] : [[name, value]])),
  );
}

function statementsIn(text: string): LexedStatement[] {
  const all: LexedStatement[] = [];
  new Lexer((one) => one.code === '' || all.push(one)).push(text, true);
  return all;
}

/** Whether it has a literal that may be a date, a time or an interval. */
const hasTime = (text: string): boolean =>
  statementsIn(text).some(({ literals }) =>
    literals.some((one) => /\d|now|day|tomorrow|allballs/i.test(one ?? '0')),
  );

/**
 * A statement can go stale in a driver's cache, or belong to another search_path. An empty one then holds its name, so
 * that the client can still close it.
 * @throws CarryObstacle after an error of another kind, because waits for locks would add up
 */
export function standIn(name: string, code: string, all: readonly CarriedStatement[]): CarriedStatement {
  if (!STALE_CLASSES.includes(code.slice(0, 2)) || all.filter(({ isLost }) => isLost).length >= MOST_STALE)
    throw new CarryObstacle('prepared-statement', name);
  return { name, text: '', isFromSql: false, parameters: '\0\0', columns: '', isLost: true };
}

/** Describe fails if a statement's result has changed since the client saw it, and that must not go unnoticed. */
async function readStatements(source: StateSource, rows: readonly BackendRow[]): Promise<CarriedStatement[]> {
  const statements: CarriedStatement[] = [];
  while (statements.length < rows.length) {
    const left = rows.slice(statements.length);
    const describes = left.map(([name = '']) => frame('D', `S${name}`));
    const messages = [...ask.MAY_FAIL, ask.UNCONVERTED, ...describes];
    const { descriptions, error = '' } = await ask.askAside(source.backend, messages);
    for (const [at, [name = '', text = '', fromSql]] of left.entries()) {
      const [parameters, columns] = descriptions.slice(2 * at, 2 * at + 2);
      if (parameters === undefined || columns === undefined) {
        statements.push(standIn(name, error, statements));
        break;
      }
      const isFromSql = fromSql === 't';
      // PostgreSQL keeps the whole query string of a PREPARE. No other statement in it may run again.
      const isAlone = !isFromSql || statementsIn(text).length === 1;
      if (!isAlone || (source.evidence.literals.named && hasTime(text)))
        throw new CarryObstacle('prepared-statement', name);
      statements.push({ name, text, isFromSql, parameters, columns, isLost: false });
    }
  }
  return statements;
}

/** Most clients never use it again, so its loss is no obstacle yet. */
async function readUnnamed({ backend, evidence }: StateSource): Promise<CarriedState['unnamed']> {
  if (evidence.isLost('')) return 'lost';
  if (evidence.unnamed === undefined) return 'none';
  const text = evidence.unnamed.text?.split('\0', 1)[0];
  if (text === undefined || (evidence.literals.unnamed && (hasTime(text) || /[\x80-\xff]/.test(text))))
    return 'lost';
  const answer = await ask.askAside(backend, [...ask.MAY_FAIL, frame('D', 'S')]);
  // A Parse that failed has dropped it.
  if (answer.error === NO_SUCH_STATEMENT) return 'none';
  const [parameters, columns] = answer.descriptions;
  if (parameters === undefined || columns === undefined) return 'lost';
  return { name: '', text, isFromSql: false, parameters, columns, isLost: false };
}
