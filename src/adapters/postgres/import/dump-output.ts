/** Reads what pg_dump and pg_restore print. */

export interface DumpEntry {
  /** As pg_dump names it, such as TABLE, or FK CONSTRAINT. */
  readonly type: string;
  readonly name: string;
  /** Each is '' if it has none. A part of a table has the table's owner. */
  readonly schema: string;
  readonly owner: string;
  /** Its row in the catalogs of the dumped server. `catalog` is 0 for a property of another object, such as a comment. */
  readonly catalog: number;
  readonly oid: number;
  readonly sql: string;
  /** Whether pg_dump restores it after the rows, like an index or a trigger. */
  readonly isPostData: boolean;
}

/** An entry with its place in the dump. */
export interface LinkedEntry extends DumpEntry {
  readonly id: number;
  readonly dependencies: readonly number[];
  /** '' for that of the database. */
  readonly tablespace: string;
}

const HEADER =
  /^--\n-- TOC entry (\d+) \(class (\d+) OID (\d+)\)\n(?:-- Dependencies: (.*)\n)?-- Name: (.*); Type: ([A-Z ]+); Schema: (.*); Owner: .*?(?:; Tablespace: (.*))?\n(?:-- Data Pos:.*\n)?--\n/gm;

/** These stand before the first entry that they apply to. The end of a quoted text cannot match. */
const ACCESS_METHOD = /^SET default_table_access_method = (\w+|"([^"\n]|"")+");\s*(?![^])/m;
const TABLESPACE = /^SET default_tablespace = (\w+|''|"([^"\n]|"")+");\s*(?![^])/m;

/**
 * @param script the output of pg_restore --verbose
 * @param listed the lines of pg_restore --list, by their number
 * @returns undefined for an entry whose header is not as listed
 */
export function parseDump(
  script: string,
  listed: ReadonlyMap<string, string>,
  isPostData: boolean,
): readonly (LinkedEntry | undefined)[] {
  const headers = [...script.matchAll(HEADER)];
  const end = script.lastIndexOf('\n-- Completed on ');
  let before = script.slice(0, headers[0]?.index);
  let method = '';
  return headers.map((header, at) => {
    const [
      text,
      id = '',
      catalog = '',
      oid = '',
      needed = '',
      name = '',
      type = '',
      schema = '',
      tablespace = '',
    ] = header;
    method = ACCESS_METHOD.exec(before)?.[0].trim() ?? method;
    before = script.slice(header.index + text.length, headers[at + 1]?.index ?? end);
    const sql = before.replace(ACCESS_METHOD, '').replace(TABLESPACE, '').trim();
    const hasMethod = ['TABLE', 'MATERIALIZED VIEW'].includes(type) && !/^PARTITION BY /m.test(sql);
    const [line = '', start] = [listed.get(id), `${id}; ${catalog} ${oid} ${type} ${schema} ${name} `];
    if (!line.startsWith(start)) return undefined;
    return {
      type,
      name: schema === '-' ? name : `${schema}.${name}`,
      schema: schema === '-' ? '' : schema,
      owner: line.slice(start.length),
      catalog: Number(catalog),
      oid: Number(oid),
      sql: hasMethod ? `${method.replace('SET', 'SET LOCAL')}\n${sql}` : sql,
      isPostData,
      id: Number(id),
      dependencies: needed.match(/\d+/g)?.map(Number) ?? [],
      tablespace,
    };
  });
}

/** The connection has broken, or a migration has got in the way. */
const PASSING =
  /terminating connection|closed|could not (receive|send)|connection to server|SSL SYSCALL|deadlock|relation .*does not exist|cache lookup|could not open relation/;

/** Whether pg_dump may succeed if it is repeated after this error. */
export const isTransientDumpError = (reason: string): boolean =>
  PASSING.test(reason) && !reason.includes('certificate');
