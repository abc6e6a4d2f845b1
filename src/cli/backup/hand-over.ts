import { getuid } from 'node:process';
import type { BackupPolicy, BackupStore, Repository } from '../../domain/backup/backup.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { currentSecrets } from '../../setup/follow-version.js';
import { System } from '../../setup/system.js';
import { writeDurably } from '../../util/files/durable-write.js';
import { handedKit, kitText } from './kit.js';

/** A setup puts kits into private files, because its output ends up in logs. */

export async function kitOf(
  repository: Repository,
  policy: BackupPolicy,
  signal: AbortSignal,
): Promise<string> {
  const secrets = getuid?.() === 0 ? await currentSecrets(new System(signal)) : undefined;
  return kitText({ repository, policy, secrets });
}

/** @returns the file */
async function writeKit(repository: Repository, policy: BackupPolicy, signal: AbortSignal): Promise<string> {
  await writeDurably(handedKit(policy), await kitOf(repository, policy, signal));
  return oneLine(handedKit(policy));
}

/** @returns what to say before the setup, and after it */
export async function handOver(
  repository: Repository,
  policy: BackupPolicy,
  signal: AbortSignal,
): Promise<{ readonly notice: string; readonly advice: string }> {
  const advice = (first: string): string => `
If all hosts are lost, you need the recovery kit to get the data back. It has the repository's keys and passphrase.
${first}
Then run: pgcm backup kit --stored
`;
  try {
    const file = await writeKit(repository, policy, signal);
    return {
      notice: `Its recovery kit is ${file}\n`,
      advice: advice(`Copy this file to a safe place outside these hosts:\n  ${file}`),
    };
  } catch (error) {
    return {
      notice: `pgcm could not write its recovery kit: ${oneLine(describeError(error))}\n`,
      advice: advice('Save it in a safe place outside these hosts:\n  pgcm backup kit > pgcm-kit.json'),
    };
  }
}

/**
 * For a repository whose kit is unconfirmed. After a move, etcd no longer has its passphrase.
 * @returns what to say
 * @throws PgcmError `refused`
 */
export async function saveFormerKit(
  store: Pick<BackupStore, 'repository'>,
  policy: BackupPolicy,
  signal: AbortSignal,
): Promise<string> {
  const location = oneLine(policy.location);
  try {
    const file = await writeKit(await store.repository(policy.repository, signal), policy, signal);
    return `The earlier backups in ${location} need their own kit. Store it outside these hosts: ${file}\n`;
  } catch (error) {
    signal.throwIfAborted();
    // etcd has no such record, so there is no passphrase to lose.
    if (hasCode(error, 'conflict')) return '';
    throw new PgcmError(
      'refused',
      `the backups in ${location} would be lost without their kit, which pgcm could not write: ${describeError(error)}. Store the output of pgcm backup kit elsewhere. Then run: pgcm backup kit --stored`,
    );
  }
}
