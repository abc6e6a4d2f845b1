import { statePath } from '../../util/files/state-paths.js';

/** The files of a recovery in the state directory of a daemon. */
export const recoveryFiles = (
  stateDirectory: string,
): Readonly<Record<'notice' | 'members' | 'etcdCopy' | 'lostCommits' | 'salvage' | 'hostId', string>> => ({
  notice: statePath(stateDirectory, 'recovery.json'),
  members: statePath(stateDirectory, 'members.json'),
  etcdCopy: statePath(stateDirectory, 'etcd-copy.json'),
  lostCommits: statePath(stateDirectory, 'lost-commits.json'),
  /** The folder with the socket and the log of `pgcm salvage`. */
  salvage: statePath(stateDirectory, 'salvage'),
  hostId: statePath(stateDirectory, 'host'),
});
