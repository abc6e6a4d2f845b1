import { createHash } from 'node:crypto';
import { RELATIONS } from '../schema/catalog.js';
import { computing, refresherSettings, sourceSettings } from '../schema/settings.js';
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

interface PopulatedView extends View {
  /** The statement that computes it as on the source. */
  readonly refresh: string;
}

/** The views that have rows on the side with the clients. */
export async function populatedViews(flow: Omit<Flow, 'slot'>): Promise<readonly PopulatedView[]> {
  const { database, from } = flow;
  const servers = serversOf(flow);
  const views = (await from.rows<View>(database, VIEWS)).filter(({ isPopulated }) => isPopulated);
  if (views.length === 0) return [];
  const ofServer = await sourceSettings(servers, database);
  const found: PopulatedView[] = [];
  for (const name of await servers.cluster.list(database, VIEWS)) {
    const view = views.find((one) => one.name === name);
    if (view === undefined) continue;
    // PostgreSQL runs the query as the view's owner, so the owner's search path and policies are safe here.
    const settings = {
      ...ofServer,
      ...(await refresherSettings(servers.source, database, name)),
      row_security: 'on',
    };
    found.push({ ...view, refresh: computing(settings, `REFRESH MATERIALIZED VIEW ${name}`) });
  }
  return found;
}

/** Fills the views that a copy has just created. */
export async function fillViews(flow: Flow): Promise<void> {
  const { database, to } = flow;
  for (const { name, refresh } of await populatedViews(flow))
    if (await to.has(database, 'pg_class WHERE oid = $1::regclass AND NOT relispopulated', name))
      await to.rows(database, `${refresh}; ANALYZE ${name}`);
}

/** Makes each view at least as new as the one that the clients see. After a dry run, most need no other refresh. */
export async function refreshViews(flow: Flow): Promise<void> {
  const { database, to } = flow;
  const views = await populatedViews(flow);
  for (const { name, stamp, refresh } of views) {
    const proof = createHash('sha256')
      .update(stamp + refresh)
      .digest('hex');
    if (
      await serversOf(flow).cluster.has(
        database,
        `${OWN}.tables WHERE relid = $1::regclass AND proof = $2`,
        name,
        proof,
      )
    )
      continue;
    await to.rows(database, refresh);
    await record(flow, name, `proof = ${literal(proof)}`);
  }
  if (to.side === 'cluster')
    for (const name of await to.list(
      database,
      EMPTIED,
      views.map((view) => view.name),
    ))
      await to.rows(database, `REFRESH MATERIALIZED VIEW ${name} WITH NO DATA`);
}

/** The views with rows that are not among $1, unless the refresh of another view may need them. */
const EMPTIED = `SELECT oid::regclass::text FROM ${RELATIONS} c WHERE relkind = 'm' AND relispopulated AND oid <> ALL ($1::regclass[])
  AND oid NOT IN (SELECT refobjid FROM pg_depend JOIN pg_rewrite r ON (r.tableoid, r.oid) = (classid, objid) AND ev_class <> refobjid)`;
