import { escapeIdentifier as quoteName } from 'pg';
import { z } from 'zod';
import { EtcdImportStore } from '../../adapters/etcd/stores/operations/import-store.js';
import { askSiteRules } from '../../adapters/postgres/roles/site-rules.js';
import { backupStoreOf, proxyRegistry } from '../../daemons/parts.js';
import { describeError } from '../../domain/errors.js';
import { isImporting, type ImportState } from '../../domain/operations/import.js';
import { EMPTY_SPEC } from '../../domain/operations/spec.js';
import { readSecrets } from '../../setup/certificates/cluster-secrets.js';
import { repositoryKeys } from '../../setup/certificates/repository-keys.js';
import { confinesApp } from '../../setup/programs/confined-app.js';
import { sql } from '../../setup/programs/postgres.js';
import { System } from '../../setup/system.js';
import { deciders } from '../../util/rules/evaluate.js';
import { factsOf } from '../../util/rules/site-rules.js';
import { request, type Context, type Opened } from '../operations/request.js';
import { plainUpTo } from '../text/format.js';
import { confirmRules } from './change.js';

const DATABASES_OF_APP = `SELECT to_json(ARRAY(SELECT datname FROM pg_database WHERE datdba = to_regrole('app')
  OR EXISTS (SELECT FROM aclexplode(datacl) WHERE grantee = to_regrole('app'))))`;

/** The imported databases that the role `app` needs, and that a new cluster's rule closes to it. */
async function closedToApp(
  { config, log, signal }: Context,
  { etcd }: Opened,
  state: ImportState,
): Promise<readonly string[]> {
  const system = new System(signal);
  // A cluster that was set up by hand has no keys, and no such rule.
  const place = (await repositoryKeys()).length === 0 ? undefined : (await readSecrets(system))?.place;
  if (place === undefined) return [];
  const ask = (query: string): Promise<string> => sql(system, place, query);
  const site = await askSiteRules(ask);
  const closed = state.databases.flatMap(({ name: database }) => {
    const login = { user: 'app', database, address: '', usesTls: true };
    const last = deciders(site.rules, login, factsOf(site)).at(-1);
    return last !== undefined && confinesApp(last) ? database : [];
  });
  if (closed.length === 0) return [];
  const { hashes } = await new EtcdImportStore({
    etcd,
    masterKey: config['etcd-postgres-master-key'],
    member: '',
    secrets: backupStoreOf(etcd),
    registry: proxyRegistry(etcd, config, log),
  }).access(state.access, signal);
  if (hashes.some(([role]) => role === 'app')) return closed;
  const used = z.array(z.string()).parse(JSON.parse(await ask(DATABASES_OF_APP)));
  return closed.filter((database) => used.includes(database));
}

/**
 * A new cluster keeps the role `app` in its own database. The source of an import can have a role of that name too, whose
 * clients must reach the imported databases. The check needs root and the local PostgreSQL, which an import does not.
 * @returns the exit status, which is 0 unless the role needs a rule that cannot be stored
 */
export async function admitAppToImport(
  context: Context,
  opened: Opened,
  find = closedToApp,
): Promise<number> {
  const { signal, stderr } = context;
  const say = (line: string): void => stderr.write(`${plainUpTo(2_000, line)}\n`);
  const known = await opened.coordination.read(signal);
  if (known.imported === undefined || !isImporting(known.imported)) return 0;
  const names = await find(context, opened, known.imported).catch((error: unknown) => {
    signal.throwIfAborted();
    say(
      `Note: pgcm could not check whether the role app may enter the imported databases: ${describeError(error)}. ` +
        'If clients log in as app, see "The role app" in docs/databases.md.',
    );
    return [];
  });
  if (names.length === 0) return 0;
  const rule = `hostssl ${names.map(quoteName).join()} +app all scram-sha-256`;
  say(`The role app needs a rule for the imported databases: ${rule}`);
  const { spec = EMPTY_SPEC } = known;
  // With --json, stdout has only the result of the import.
  const status = await request(
    { ...context, stdout: stderr },
    { ...opened, known },
    {
      kind: 'configure',
      summary: 'config: admit app to the imported databases',
      proposal: { ...spec, hba: [...spec.hba, rule] },
      restartsFor: 'none',
      switchoverOptions: {},
      isForced: true,
    },
  );
  if (status === 0) await confirmRules({ ...opened, context }, say);
  return status;
}
