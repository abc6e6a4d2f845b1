/** Gives a new backend the state of a session, and checks the result. */
import { CarryObstacle } from '../obstacle.js';
import type { Backend } from '../wire/backend.js';
import { frame } from '../wire/frames.js';
import * as ask from './questions.js';
import { standIn, type CarriedState, type CarriedStatement } from './read-state.js';

const { statement } = ask;

/** It undoes what a login trigger has set. If the session still had that, it is in the state. */
const BLANK = [
  ...ask.BEGIN,
  statement('RESET ALL'),
  ask.NO_TIMEOUT,
  ask.UNCONVERTED,
  statement('SET LOCAL ROLE NONE'),
];

const CHECK = `SELECT pg_catalog.pg_is_in_recovery(), (SELECT pg_catalog.min(name)
  FROM pg_catalog.json_array_elements_text($1) AS name WHERE pg_catalog.current_setting(name, true) IS NULL)`;

/** These two return the settings that did not take their value. */
const SET = `SELECT key FROM pg_catalog.json_each_text($1)
  WHERE pg_catalog.set_config(key, value, false) OPERATOR(pg_catalog.<>) value`;
const SET_IF_OTHER = `SELECT key FROM pg_catalog.json_each_text($1)
  WHERE CASE WHEN pg_catalog.current_setting(key, true) OPERATOR(pg_catalog.=) value THEN false
    ELSE pg_catalog.set_config(key, value, false) OPERATOR(pg_catalog.<>) value END`;

const set = (settings: object): Buffer => statement(SET, JSON.stringify(settings));

/** A Parse executes nothing, and refuses a text with several statements. */
function prepare({ name, text, isFromSql, parameters }: CarriedStatement): Buffer[] {
  const parse = isFromSql ? statement(text) : frame('P', name, text, Buffer.from(parameters, 'latin1'));
  return [parse, frame('D', `S${name}`)];
}

const isAsBefore = ({ parameters, columns }: CarriedStatement, found: readonly string[]): boolean =>
  found[0] === parameters && found[1] === columns;

/**
 * After a failure, the backend is of no use.
 * @returns whether the unnamed statement is as it was
 * @throws CarryObstacle `server-lost` if a later attempt may work
 */
export async function restoreState(
  backend: Backend,
  state: CarriedState,
  needsPrimary: boolean,
): Promise<boolean> {
  const { statement_timeout: timeout, ...settings } = state.settings;
  const { authorization, role, statements, unnamed } = state;
  const head = [
    ...BLANK,
    statement(CHECK, JSON.stringify(state.libraries)),
    set(settings),
    statement(SET_IF_OTHER, JSON.stringify(state.custom)),
    set({ session_authorization: authorization, role }),
  ];
  const { results, descriptions, error } = await backend.ask([
    ...head,
    ...statements.flatMap(prepare),
    set({ client_encoding: state.encoding, statement_timeout: timeout }),
    ask.COMMIT,
    ask.SYNC,
  ]);
  const [[[isStandby, library] = []] = [], ...others] = results.slice(BLANK.length);
  if (needsPrimary && isStandby === 't') throw new CarryObstacle('server-lost', 'standby');
  if (library !== undefined) throw new CarryObstacle('library', library.split('.', 1)[0]);
  // On the old backend, Describe has checked only the statements that return rows.
  const at = descriptions.length / 2;
  const stale = results.length >= head.length ? statements[at] : undefined;
  if (error !== undefined && stale?.isLost === false) {
    statements[at] = standIn(stale.name, error, statements);
    await backend.ask([frame('Q', 'ROLLBACK; DEALLOCATE ALL')]);
    return restoreState(backend, state, needsPrimary);
  }
  const failed = error ?? others.flat()[0]?.[0];
  if (failed !== undefined) throw new CarryObstacle('not-restored', failed);
  const changed = statements.find((one, n) => !isAsBefore(one, descriptions.slice(2 * n, 2 * n + 2)));
  if (changed !== undefined) throw new CarryObstacle('prepared-statement', changed.name);
  if (typeof unnamed === 'string') return unnamed === 'none';
  const parsed = await ask.askAside(backend, [...ask.MAY_FAIL, ...prepare(unnamed)]);
  return isAsBefore(unnamed, parsed.descriptions);
}
