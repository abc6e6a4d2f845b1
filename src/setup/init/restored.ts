import { inheritance, inheritanceFile, type Inheritance } from '../../adapters/postgres/data/inheritance.js';
import { writeSecrets, type ClusterSecrets } from '../certificates/cluster-secrets.js';
import type { Host } from '../host.js';
import { places } from '../places.js';
import { editAsPostgres, readAs } from '../programs/postgres-files.js';
import { sql } from '../programs/postgres.js';
import { asJson, stateIn } from '../../util/files/state-reader.js';
import type { System } from '../system.js';

/** What `pgcm init --from-backup` does with the access rules of the old cluster. */

export const isFromBackup = (system: System): Promise<boolean> =>
  system.exists(inheritanceFile(places.state));

export async function readInheritance(system: System): Promise<Inheritance> {
  const file = inheritanceFile(places.state);
  const text = (await isFromBackup(system)) ? String(await readAs(system, 'postgres', file)) : '{}';
  return stateIn(text, file, 'inheritance.json', asJson(inheritance)) ?? { notes: [] };
}

/** Does nothing unless the data is from a backup. The second run of an interrupted `pgcm init` may lack the flag. */
export async function inheritAccess(system: System, host: Host, secrets: ClusterSecrets): Promise<void> {
  if (!(await isFromBackup(system))) return;
  await admitOwnProxy(system, host, secrets);
  // With the secrets, PgBouncer's restrictions reach every database host that joins.
  await writeSecrets(system, { ...secrets, bouncer: (await readInheritance(system)).bouncer });
}

/** The old rules may admit pgcm proxy only from the old addresses. The proxy of this host takes the place of those. */
async function admitOwnProxy(system: System, { address }: Host, { place }: ClusterSecrets): Promise<void> {
  const login = `host=${address} port=${place.port} user=pgcm_proxy dbname=postgres sslmode=require connect_timeout=10`;
  // If a rule admits the role, this login fails for its missing password instead.
  const isRefused = 'psql -Xw -c "" "$1" 2>&1 | grep --quiet pg_hba.conf';
  if (!(await system.succeeds('sh', ['-c', isRefused, 'sh', login], { as: 'postgres' }))) return;
  const rule = 'hostssl  postgres  pgcm_proxy  samehost  scram-sha-256';
  await editAsPostgres(system, await sql(system, place, 'SHOW hba_file'), (text, newline) =>
    text.includes(rule)
      ? text
      : ['# Added by pgcm init --from-backup, for the proxy of this host.', rule, text].join(newline),
  );
  await sql(system, place, 'SELECT pg_reload_conf()');
}

/** What the administrator must know about a restored cluster. */
export async function restoreNotes(system: System): Promise<readonly string[]> {
  const { notes, bouncer } = await readInheritance(system);
  const local =
    'The old PgBouncer listened on single addresses, so this one listens only on localhost by default. ' +
    'To open others, run on each database host that had no --listen: pgcm listen ADDRESS';
  return [...notes, ...(bouncer?.isLocal === true ? [local] : [])];
}
