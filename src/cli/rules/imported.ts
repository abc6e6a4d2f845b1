import { escapeIdentifier as quoteName } from 'pg';
import { z } from 'zod';
import { askSiteRules } from '../../adapters/postgres/roles/site-rules.js';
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

/**
 * A new cluster keeps the role `app` in its own database. The source of an import can have a role of that name too, whose
 * clients must reach the imported databases.
 * @param hasPassword whether the import was given a password for that role
 * @returns the exit status
 */
export async function admitAppToImport(
  context: Context,
  opened: Opened,
  hasPassword: boolean,
): Promise<number> {
  const { signal, stderr } = context;
  const system = new System(signal);
  // A cluster that was set up by hand has no keys, and no such rule.
  const place = (await repositoryKeys()).length === 0 ? undefined : (await readSecrets(system))?.place;
  if (place === undefined) return 0;
  const known = await opened.coordination.read(signal);
  const ask = (query: string): Promise<string> => sql(system, place, query);
  const [site, used] = [
    await askSiteRules(ask),
    z.array(z.string()).parse(JSON.parse(await ask(DATABASES_OF_APP))),
  ];
  const names = (known.imported?.databases ?? []).flatMap(({ name: database }) => {
    const last = deciders(
      site.rules,
      { user: 'app', database, address: '', usesTls: true },
      factsOf(site),
    ).at(-1);
    return (hasPassword || used.includes(database)) && last !== undefined && confinesApp(last)
      ? database
      : [];
  });
  if (names.length === 0) return 0;
  const say = (line: string): void => stderr.write(`${plainUpTo(2_000, line)}\n`);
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
