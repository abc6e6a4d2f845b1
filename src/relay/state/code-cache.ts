import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { Backend } from '../wire/backend.js';
import { askCatalog, statement } from './questions.js';
import { readCode, USERS, type StoredCode } from './stored-code.js';

/** An older reading is safe for a login. It only makes the code that has been created since newer than the session. */
const SHARED_BY_LOGINS: Milliseconds = 1_000;
const MOST_CHECKS = 1_000;

const changes = (rows: string): string =>
  `(SELECT concat(count(*), '.', sum(xmin::text::int8), ' ') FROM ${rows})`;
const newest = (catalog: string): string => `(SELECT max(oid) FROM ${catalog})`;

/** Changes with every routine. */
const ROUTINES_VERSION = changes(`pg_proc WHERE ${USERS}`);

/** Also changes when another object begins to use a function. */
const CODE_VERSION = `concat(${ROUTINES_VERSION}, ${[
  changes(`pg_depend WHERE refclassid = 'pg_proc'::regclass AND refobjid >= 16384`),
  ...['pg_rewrite', 'pg_policy'].map((catalog) => changes(`${catalog} WHERE ${USERS}`)),
  ...['pg_trigger', 'pg_attrdef', 'pg_constraint', 'pg_operator', 'pg_cast'].map(newest),
].join()})`;

/** A relation can get another name or parent. This scans pg_class, so ask only if `hasOpaqueRelation`. */
const RELATIONS_VERSION = `${changes(`pg_class WHERE ${USERS}`)} || ${changes('pg_inherits')}`;

interface Check {
  readonly began: Milliseconds;
  readonly code: Promise<StoredCode>;
}

/** Lets the sessions of a database share one reading of its code, and one check of whether that is still true. */
export class StoredCodeCache {
  readonly #readings = new Map<string, { readonly version: string; readonly code: Promise<StoredCode> }>();
  readonly #checks = new Map<string, Check>();

  clear(): void {
    this.#readings.clear();
    this.#checks.clear();
  }

  atLogin(backend: Backend, database: string): Promise<StoredCode> {
    return this.#get(backend, database, ROUTINES_VERSION, monotonic() - SHARED_BY_LOGINS);
  }

  /** @param since a time after the session's last statement */
  since(backend: Backend, database: string, since: Milliseconds, known?: StoredCode): Promise<StoredCode> {
    const more = known?.hasOpaqueRelation === true ? ` || ${RELATIONS_VERSION}` : '';
    return this.#get(backend, database, CODE_VERSION + more, since);
  }

  async #get(backend: Backend, database: string, query: string, since: Milliseconds): Promise<StoredCode> {
    const place = `${backend.server.host} ${backend.server.port} ${database}`;
    const key = `${query.length} ${place}`;
    // The sessions that come during a check share the next one. Another session's failure says nothing about this one.
    for (let check, last; (check = this.#checks.get(key)) !== undefined && check !== last; last = check) {
      const code = await check.code.catch(() => undefined);
      if (code !== undefined && check.began > since) return code;
    }
    // Databases come and go.
    if (this.#checks.size >= MOST_CHECKS) this.clear();
    const check = { began: monotonic(), code: this.#read(backend, place, query) };
    this.#checks.set(key, check);
    return check.code;
  }

  async #read(backend: Backend, place: string, query: string): Promise<StoredCode> {
    const [[version = ''] = []] = await askCatalog(backend, statement(`SELECT ${query}`));
    const known = this.#readings.get(place);
    // Each kind of version begins with the cheaper ones.
    const shared = known?.version.startsWith(version) && (await known.code.catch(() => undefined));
    if (shared) return shared;
    const code = readCode(backend);
    this.#readings.set(place, { version, code });
    return code;
  }
}
