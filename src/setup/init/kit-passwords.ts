import { LOGIN_HASH } from '../../adapters/postgres/data/login-hash.js';
import { isScramHashOf } from '../../util/crypto/scram.js';
import {
  newPassword,
  readSecrets,
  standbyUserOf,
  writeSecrets,
  type ClusterSecrets,
} from '../certificates/cluster-secrets.js';
import { places } from '../places.js';
import { writePasswordFiles } from '../programs/database-host.js';
import { PROTECT_PASSWORDS, psqlCommand, sql } from '../programs/postgres.js';
import { readAs } from '../programs/postgres-files.js';
import { statePath } from '../../util/files/state-paths.js';
import { privilegedNotes } from '../roles/left-out.js';
import type { System } from '../system.js';
import type { FromBackup } from './init-options.js';
import { isFromBackup, readInheritance } from './restored.js';
import { DISOWN_HOST_ROLES } from '../../adapters/postgres/roles/host-roles.js';

/** A kit can be older than a change of a password. So its passwords count only if the old cluster's hashes confirm them. */

/** Empty if the role does not exist. */
const hashOf = (system: System, { place }: ClusterSecrets, role: string): Promise<string> =>
  sql(system, place, `SELECT ${LOGIN_HASH} FROM pg_authid WHERE rolname = '${role}'`);

/**
 * Gives pgcm's roles new passwords, unless the stored ones were the old cluster's last, and shuts out its hosts. `createRoles` must follow.
 * @param endsEarly a password may have been replaced after the end of this data, so the repository's record decides
 */
export async function renewOutdatedPasswords(
  system: System,
  stored: ClusterSecrets,
  endsEarly = false,
): Promise<ClusterSecrets> {
  if (!(await isFromBackup(system))) return stored;
  // Other hosts may have the stored passwords by now.
  if (await system.succeeds('systemctl', ['is-enabled', '--quiet', 'pgcm-join.socket'])) return stored;
  const recorded = endsEarly ? (await readInheritance(system)).hashes : undefined;
  const confirmedOrNew = async (role: string, password: string): Promise<string> => {
    const last = recorded === undefined ? await hashOf(system, stored, role) : (recorded[role] ?? '');
    return isScramHashOf(password, last) ? password : newPassword();
  };
  const { standby, app } = stored.passwords;
  const passwords = {
    ...stored.passwords,
    standby: await confirmedOrNew(standbyUserOf(stored), standby),
    // Applications use this role, so pgcm chooses its password only if it has to create it.
    app: (await hashOf(system, stored, 'app')) === '' ? newPassword() : ((await ofClone(system)) ?? app),
  };
  const secrets = { ...stored, passwords };
  await writeSecrets(system, secrets);
  await writePasswordFiles(system, secrets);
  if (!isScramHashOf(passwords.standby, await hashOf(system, stored, standbyUserOf(stored))))
    await sql(
      system,
      stored.place,
      `SET synchronous_commit = local; ${PROTECT_PASSWORDS} ALTER ROLE "${standbyUserOf(stored)}" PASSWORD '${passwords.standby}'`,
    );
  await sql(system, stored.place, `SET synchronous_commit = local; ${DISOWN_HOST_ROLES}`);
  return secrets;
}

/** The password that `pgcm create --clone` has given the role `app`. */
async function ofClone(system: System): Promise<string | undefined> {
  const file = statePath(places.state, 'clone-passwords');
  if ((await readInheritance(system)).isClone !== true || !(await system.exists(file))) return undefined;
  const lines = String(await readAs(system, 'postgres', file)).split('\n');
  return lines.findLast((line) => /^app:[0-9a-f]{48}$/.test(line))?.slice('app:'.length);
}

export interface PasswordNews {
  readonly notes: readonly string[];
  /** A command that logs in. Only set if the usual one, with app.pgpass, would fail. */
  readonly login?: string;
}

/** What the administrator must know about the logins to a cluster that has come from a backup. */
export async function passwordNews(
  system: System,
  backup: Pick<FromBackup, 'secrets' | 'isClone' | 'endsEarly'> | undefined,
): Promise<PasswordNews> {
  const secrets = await readSecrets(system);
  if (secrets === undefined || !(await isFromBackup(system))) return { notes: [] };
  const { passwords, place, takeover } = secrets;
  const ofKit = (backup?.isClone === false ? backup.secrets?.passwords : undefined) ?? passwords;
  const renewed = ofKit.standby === passwords.standby ? [] : [standbyUserOf(secrets)];
  const saveKit = `These roles have new passwords, because those in the kit may have been replaced: ${renewed.join(', ')}. Save a new kit: pgcm backup kit > pgcm-kit.json`;
  const notes = [...(renewed.length === 0 ? [] : [saveKit]), ...(await privilegedNotes(system, place))];
  const keepsAny = backup?.isClone === false && renewed.length === 0 && backup.secrets !== undefined;
  if (keepsAny && backup.endsEarly && (await readInheritance(system)).hashes === undefined)
    notes.push(
      `The repository does not say whether the password of ${standbyUserOf(secrets)} was changed after the restored time. If it was, change it again`,
    );
  if (takeover?.createsApp === false || isScramHashOf(passwords.app, await hashOf(system, secrets, 'app')))
    return { notes };
  const outdated = `The role "app" is as in the restored data, and the password in ${places.appPassfile} does not work for it. Write the right one into that file, here and on each host that joins`;
  return { notes: [...notes, outdated], login: `${psqlCommand(place)} -d app` };
}
