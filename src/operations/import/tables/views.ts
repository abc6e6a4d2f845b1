import { RELATIONS } from '../schema/catalog.js';
import { type Flow, serversOf, OWN, literal } from '../servers.js';
import { record } from './proofs.js';

/** Materialized views are not replicated. Each side computes its own. */

interface View {
  readonly name: string;
  readonly isPopulated: boolean;
  /** Changes with each refresh that changes a row. */
  readonly stamp: string;
}

/** The cluster has created them in the order of their dependencies. */
const VIEWS = `SELECT oid::regclass::text AS name, relispopulated AS "isPopulated",
    ROW(oid, relfilenode, pg_stat_get_tuples_inserted(oid), pg_stat_get_tuples_deleted(oid))::text AS stamp
  FROM ${RELATIONS} c WHERE relkind = 'm' ORDER BY c.oid`;

/** The views that have rows on the side with the clients. */
export async function populatedViews({ database, from, to }: Omit<Flow, 'slot'>): Promise<readonly View[]> {
  const views = (await from.rows<View>(database, VIEWS)).filter(({ isPopulated }) => isPopulated);
  if (from.side === 'cluster') return views;
  return (await to.list(database, VIEWS)).flatMap((name) => views.filter((view) => view.name === name));
}

/** Fills the views that a copy has just created. */
export async function fillViews(flow: Flow): Promise<void> {
  const { database, to } = flow;
  for (const { name } of await populatedViews(flow))
    if (await to.has(database, 'pg_class WHERE oid = $1::regclass AND NOT relispopulated', name))
      await to.rows(database, `REFRESH MATERIALIZED VIEW ${name}; ANALYZE ${name}`);
}

/** Makes each view at least as new as the one that the clients see. After a dry run, most need no other refresh. */
export async function refreshViews(flow: Flow): Promise<void> {
  const { database, to } = flow;
  for (const { name, stamp } of await populatedViews(flow)) {
    if (
      await serversOf(flow).cluster.has(
        database,
        `${OWN}.tables WHERE relid = $1::regclass AND proof = $2`,
        name,
        stamp,
      )
    )
      continue;
    await to.rows(database, `REFRESH MATERIALIZED VIEW ${name}`);
    await record(flow, name, `proof = ${literal(stamp)}`);
  }
}
