/** What the routines, views and tables of a database can do to a session. */
import type { Backend, BackendRow } from '../wire/backend.js';
import { ANY_CLUE, Clues, keyOf, TELLING_FUNCTIONS, WRITTEN } from './clues.js';
import { ANY_NAME } from './dynamic-sql.js';
import { IS_PRELOADED, IS_STATELESS } from './libraries.js';
import { askCatalogAll, statement } from './questions.js';

export const USERS = 'oid >= 16384';

/** A C function that declares itself pure, or that only the server can call. */
const IS_PLUMBING = `(p.probin IS NOT NULL AND (p.provolatile = 'i'
  OR p.proargtypes::oid[] && '{internal,cstring}'::regtype[]::oid[]))`;

/** The last column says whether `row.name` can call it. */
const ROUTINES = statement(`SELECT proname, concat(p.oid, '.', p.xmin), lanname, probin,
    CASE WHEN prosqlbody IS NULL THEN prosrc ELSE pg_get_function_sqlbody(p.oid) END,
    (SELECT string_agg('SET ' || split_part(one, '=', 1), ';') FROM unnest(proconfig) AS one),
    ${IS_PLUMBING} AND EXISTS (SELECT FROM pg_proc WHERE proname = p.proname AND NOT ${USERS}),
    pronargs - pronargdefaults <= 1 AND NOT ${IS_PLUMBING}
      AND EXISTS (SELECT FROM pg_type WHERE oid = proargtypes[0] AND typtype IN ('c', 'p'))
  FROM pg_proc AS p JOIN pg_language AS l ON l.oid = prolang
  WHERE p.${USERS} AND prorettype <> 'language_handler'::regtype`);

const funcid = (column: string): string => `':funcid ' || ${column}::oid || ' }'`;

/** Each catalog with expressions, the relation that runs them, and their trees. */
const EXPRESSIONS = [
  ['pg_rewrite', 'ev_class', 'ev_action::text || ev_qual::text'],
  ['pg_attrdef', 'adrelid', 'adbin'],
  ['pg_constraint', 'conrelid', 'conbin'],
  ['pg_policy', 'polrelid', 'concat(polqual, polwithcheck)'],
  ['pg_trigger', 'tgrelid', 'tgqual'],
  ['pg_type', '0', 'typdefaultbin'],
  ['pg_proc', '0', 'proargdefaults'],
  ['pg_operator', '0', funcid('oprcode')],
  ['pg_cast', '0', funcid('castfunc')],
] as const;
const ON_WRITE = "'{pg_attrdef,pg_constraint,pg_trigger}'::regclass[]";
const relation = (oid: string): string => `(SELECT relname FROM pg_class WHERE oid = ${oid})`;

/**
 * The calls of telling built-in functions, which pg_depend omits, with the bytes of a constant first argument. It
 * searches the trees, because pg_get_expr would wait for the lock of a table.
 */
const BUILT_IN_CALLS = statement(`SELECT DISTINCT ${relation('owner')}, catalog = ANY (${ON_WRITE}),
    found[1]::oid::regproc, found[2]
  FROM (${EXPRESSIONS.map(([from, owner, tree]) => `SELECT tableoid, ${owner}::oid, (${tree})::text FROM ${from} WHERE ${USERS}`).join(' UNION ALL ')}
    UNION ALL SELECT 0, 0, ${funcid('aggtransfn')} || ${funcid('aggfinalfn')} FROM pg_aggregate WHERE aggfnoid::${USERS}
  ) AS trees (catalog, owner, tree), regexp_matches(tree, (SELECT ':funcid (' || string_agg(oid::text, '|')
    || ') [^{}]*(?:[{]CONST :consttype 25 [^{}]*[[] ([-0-9 ]*) ])?'
    FROM pg_proc WHERE NOT ${USERS} AND proname ~ '^${TELLING_FUNCTIONS}$'), 'g') AS found`);

/**
 * Which relation or routine can run which other. Without a user, it is an operator, a type, an event trigger or the
 * like. Validators do not count. A foreign key can cascade. The flags say that the user is a relation, and must be written.
 */
const USES = statement(`
  SELECT coalesce(${relation('owner')}, (SELECT proname FROM pg_proc WHERE oid = objid AND classid = tableoid)),
    owner <> 0, classid = ANY (${ON_WRITE}), coalesce(p.proname, ${relation('refobjid')})
  FROM pg_depend LEFT JOIN pg_proc AS p ON (p.tableoid, p.oid) = (refclassid, refobjid),
    coalesce(CASE classid ${EXPRESSIONS.slice(0, 5)
      .map(
        ([from, owner]) => `WHEN '${from}'::regclass THEN (SELECT ${owner} FROM ${from} WHERE oid = objid)`,
      )
      .join(' ')} END, 0) AS owner
  WHERE refobjid >= 16384 AND deptype <> 'e' AND (
    refclassid = 'pg_class'::regclass AND classid IN ('pg_rewrite'::regclass, 'pg_policy'::regclass)
    OR refclassid = 'pg_proc'::regclass AND classid <> 'pg_language'::regclass AND (owner <> 0 OR NOT ${IS_PLUMBING})
      AND (classid, prorettype) <> ('pg_foreign_data_wrapper'::regclass, 'void'::regtype))
  UNION SELECT ${relation('inhparent')}, true, false, ${relation('inhrelid')} FROM pg_inherits
  UNION SELECT ${relation('confrelid')}, true, true, ${relation('conrelid')} FROM pg_constraint WHERE contype = 'f'`);

/** The key of what any statement can run without naming it. */
export const IMPLICIT = '';

/** The keys of all that can lead to some code, each with the name of that code. */
export type CodeReach = ReadonlyMap<string, string>;

/** What a move can leave behind without closing the session. */
export type StateLoss = 'sequence' | 'setting' | 'seed' | 'statement';

export interface StoredCode {
  /** The custom settings that it names. */
  readonly names: ReadonlySet<string>;
  /** One entry for each version of a routine. */
  readonly versions: ReadonlySet<string>;
  /** Code that can leave state which the relay cannot read. That in PL/pgSQL has to load its library first. */
  readonly opaque: CodeReach;
  readonly opaquePlpgsql: CodeReach;
  readonly setsAnyLocally: CodeReach;
  /** Code that would notice each kind of loss without an error that the relay sees. */
  readonly notices: Readonly<Record<StateLoss, CodeReach>>;
  readonly readsSequence: boolean;
  readonly hasOpaqueRelation: boolean;
  /** All keys of the above. */
  readonly watched: ReadonlySet<string>;
  /** A text without a match has no clue, and names nothing that is watched. */
  readonly sieve: RegExp;
}

interface Piece {
  readonly key: string;
  readonly name: string;
  readonly language: string;
  readonly clues: Clues;
  readonly isOpaque: boolean;
}

function routineOf([
  name = '',
  ,
  language = '',
  library = '',
  text = '',
  clauses,
  isOverload,
]: BackendRow): Piece {
  const clues = new Clues().body(clauses ?? '');
  const isSql = language === 'sql' || language === 'plpgsql';
  if (isSql) clues.body(text);
  const isHarmless =
    language === 'internal'
      ? !new RegExp(`^(?:show_config|drandom|${TELLING_FUNCTIONS})`).test(text)
      : language === 'c' && (IS_STATELESS.test(library) || IS_PRELOADED.test(library) || isOverload === 't');
  return {
    key: keyOf(name),
    name,
    language,
    clues,
    isOpaque: clues.doubt !== undefined || !(isSql || isHarmless),
  };
}

const userKey = (name?: string, isWritten?: string): string =>
  name === undefined ? IMPLICIT : keyOf(name) + (isWritten === 't' ? WRITTEN : '');

function callOf([owner, isWritten, call = '', bytes]: BackendRow): Piece {
  const name = call.replace('pg_catalog.', '');
  // The first four bytes are the length.
  const argument = Buffer.from(bytes?.split(' ').slice(4).map(Number) ?? []).toString('latin1');
  const clues = new Clues().body(`${name}(${/^[\w$.]+$/.test(argument) ? `'${argument}'` : 'computed'})`);
  const key = userKey(owner, isWritten);
  return { key, name: owner ?? name, language: 'sql', clues, isOpaque: clues.doubt !== undefined };
}

/** A library may hide its setting from the session's role, and then asking for it fails. */
const isCustom = (name: string): boolean => !IS_PRELOADED.test(name.slice(0, name.indexOf('.')));

function summarize([routines = [], calls = [], uses = []]: readonly BackendRow[][]): StoredCode {
  const pieces = [...routines.map(routineOf), ...calls.map(callOf)];
  const users = new Map<string, string[]>();
  const link = (used: string, user: string): unknown => users.getOrInsert(used, []).push(user);
  for (const { key, clues } of pieces) for (const word of clues.words) link(word, key);
  for (const [name = '', ...rest] of routines) if (rest.at(-1) === 't') link(keyOf(name), ANY_NAME);
  const linkRelations = (used: string, user: string): void => {
    link(used, user);
    link(used + WRITTEN, user.endsWith(WRITTEN) ? user : user + WRITTEN);
  };
  for (const [owner] of calls) if (owner !== undefined) linkRelations(keyOf(owner), ANY_NAME);
  for (const [user, isRelation, isWritten, used = ''] of uses) {
    if (isRelation === 't') {
      linkRelations(keyOf(used), userKey(user, isWritten));
      linkRelations(userKey(user), ANY_NAME);
    } else link(keyOf(used), userKey(user));
  }
  const reach = (isWanted: (piece: Piece) => boolean): CodeReach => {
    const found = new Map(pieces.filter(isWanted).map(({ key, name }) => [key, name]));
    for (const [key, name] of found) for (const user of users.get(key) ?? []) found.getOrInsert(user, name);
    return found;
  };
  const readers = reach(({ clues, isOpaque }) => clues.readsSequence || isOpaque);
  const mayRead = (key: string): boolean => readers.has(key) || readers.has(IMPLICIT);
  const opaque = reach(({ isOpaque, language }) => isOpaque && language !== 'plpgsql');
  const opaquePlpgsql = reach(({ isOpaque, language }) => isOpaque && language === 'plpgsql');
  const setsAnyLocally = reach(({ clues }) => clues.setsAnyLocally);
  const notices = {
    sequence: reach(
      ({ key, clues, isOpaque, language }) =>
        (clues.catches && mayRead(key)) || (isOpaque && !['sql', 'plpgsql', 'c'].includes(language)),
    ),
    setting: reach(({ clues, isOpaque }) => clues.readsAny || isOpaque),
    seed: reach(({ clues, isOpaque }) => clues.readsRandom || isOpaque),
    statement: reach(({ isOpaque }) => isOpaque),
  };
  const watched = new Set([setsAnyLocally, ...Object.values(notices)].flatMap((one) => [...one.keys()]));
  const words = [...new Set(watched.values().map((key) => key.replace(WRITTEN, '')))].filter(
    (key) => key !== IMPLICIT && key !== ANY_NAME,
  );
  const isSlow = words.includes('?') || words.length > 200;
  return {
    names: new Set(pieces.flatMap(({ clues }) => [...clues.sets, ...clues.reads.values().filter(isCustom)])),
    versions: new Set(routines.map(([, version = '']) => version)),
    ...{ opaque, opaquePlpgsql, setsAnyLocally, notices, watched },
    readsSequence: pieces.some(({ clues }) => clues.readsSequence),
    hasOpaqueRelation: [opaque, opaquePlpgsql].some(
      (one) => one.has(ANY_NAME) || one.has(ANY_NAME + WRITTEN),
    ),
    sieve: new RegExp(isSlow ? '' : [ANY_CLUE, ...words.map((word) => RegExp.escape(word))].join('|'), 'i'),
  };
}

export async function readCode(backend: Backend): Promise<StoredCode> {
  return summarize(await askCatalogAll(backend, ROUTINES, BUILT_IN_CALLS, USES));
}
