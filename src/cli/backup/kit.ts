import { homedir } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { KEY_FILE, type BackupPolicy, type Repository } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import { backupPolicy, repositoryRecord } from '../../adapters/etcd/stores/operations/backup-records.js';
import { clusterSecrets, type ClusterSecrets } from '../../setup/certificates/cluster-secrets.js';
import { readUserText, SMALL_FILE } from '../../util/files/user-file.js';
import { unlessThrown } from '../../util/outcomes.js';

/** All that is needed to get the data back when every host is gone. */
export interface Kit {
  readonly repository: Repository;
  readonly policy: BackupPolicy;
  /** Only from a host that `pgcm init` or `pgcm join` has set up. */
  readonly secrets?: ClusterSecrets | undefined;
}

/** Only a kit with a key file needs this format. Earlier releases can read all others. */
const FORMAT = 2;

const kit = z.object({
  repository: repositoryRecord.schema,
  policy: backupPolicy,
  secrets: clusterSecrets.optional(),
});

export const kitText = (value: Kit): string =>
  `${JSON.stringify({ pgcm_recovery_kit: KEY_FILE in value.repository.options ? FORMAT : 1, ...z.encode(kit, { ...value, policy: { ...value.policy, isKitUnconfirmed: undefined } }) }, undefined, 2)}\n`;

/** Where the setup leaves the kit. The id keeps it from replacing that of an earlier repository. */
export const handedKit = ({ repository }: BackupPolicy): string =>
  join(homedir(), `pgcm-kit-${repository}.json`);

/** @throws PgcmError `usage`. The message quotes nothing, because the file has secrets. */
export async function readKit(path: string): Promise<Kit> {
  const text = await readUserText(path, { limit: SMALL_FILE });
  const json = unlessThrown((): unknown => JSON.parse(text));
  if (json === undefined)
    throw new PgcmError(
      'usage',
      `${path} is not JSON, or is incomplete. It must be the output of: pgcm backup kit`,
    );
  const format = z.object({ pgcm_recovery_kit: z.number() }).safeParse(json).data?.pgcm_recovery_kit;
  if ((format ?? 0) > FORMAT) throw new PgcmError('usage', `a newer pgcm has written ${path}. Upgrade pgcm`);
  const { data, error } = kit.safeParse(json);
  if (data !== undefined) return data;
  throw new PgcmError(
    'usage',
    `${path} has no valid ${error.issues[0]?.path.join('.') ?? ''}. It must be the output of: pgcm backup kit`,
  );
}
