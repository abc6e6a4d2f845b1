import { join } from 'node:path';

/** The files of a recovery in the state directory of a daemon. */
export const recoveryFiles = (
  stateDirectory: string,
): Readonly<Record<'notice' | 'members' | 'etcdCopy' | 'lostCommits' | 'salvage' | 'hostId', string>> => ({
  notice: join(stateDirectory, 'recovery.json'),
  members: join(stateDirectory, 'members.json'),
  etcdCopy: join(stateDirectory, 'etcd-copy.json'),
  lostCommits: join(stateDirectory, 'lost-commits.json'),
  /** The folder with the socket and the log of `pgcm salvage`. */
  salvage: join(stateDirectory, 'salvage'),
  hostId: join(stateDirectory, 'host'),
});
