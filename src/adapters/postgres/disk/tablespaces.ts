import { z } from 'zod';

export interface Tablespace {
  /** pg_tblspc/OID. */
  readonly part: string;
  /** Its folder on the member that the data comes from. */
  readonly location: string;
  readonly size: number;
}

export const tablespacesShape = z.array(
  z.object({ part: z.string().regex(/^pg_tblspc\/\d+$/), location: z.string(), size: z.number() }),
);

const listWith = (
  size: string,
): string => `(SELECT coalesce(json_agg(json_build_object('part', part, 'location', location, 'size', ${size})), '[]')
  FROM pg_tablespace, pg_tablespace_location(oid) AS location, concat('pg_tblspc/', oid) AS part WHERE location LIKE '/%')`;

/** SQL for a server's tablespaces, without their sizes. */
export const TABLESPACES = listWith('0');

/** The standby's user may look at files, for pg_rewind, but may not call pg_tablespace_size. */
export const SIZED_TABLESPACES =
  listWith(`(SELECT coalesce(sum((pg_stat_file(concat_ws('/', top, db, file), true)).size), 0)
  FROM pg_control_system(), concat(part, '/PG_', current_setting('server_version_num')::int / 10000, '_', catalog_version_no) AS top,
       pg_ls_dir(top, true, false) AS db, pg_ls_dir(top || '/' || db, true, false) AS file)`);

export const totalSize = (tablespaces: readonly Tablespace[]): number =>
  tablespaces.reduce((sum, { size }) => sum + size, 0);
