import { interrupted, usual, type CommandText } from '../command-text.js';

const statuses = [
  usual[0],
  ['1', 'a step failed: run the command again'],
  usual[2],
  ['3', 'refused: nothing was changed, and the message says what to do'],
  [interrupted[0], `${interrupted[1]}: run the command again`],
] as const;

export const recoveryTexts = {
  recover: {
    summary: 'make this member the primary after most hosts are lost',
    about: [
      'Use this command if etcd has lost its majority for good, or if every member with all commits is lost. Run it as root on a ' +
        'surviving database host. It looks first, and says what may be lost. You confirm by naming the lost hosts.',
      'Settings, roles, certificates and backups stay. Application hosts follow by themselves. A lost host that returns keeps its ' +
        'data, and no longer runs PostgreSQL. If the command is interrupted, run it again.',
    ],
    statuses,
  },
  salvage: {
    summary: 'read the data of a lost host that has returned',
    about: [
      'Run this command as root on a host that `pgcm recover` has declared lost. It says which commits the cluster lacks, and ' +
        'starts a read-only server on the data of this host, so that you can save the rows. Only this host can connect to it.',
      'On a member that keeps commits which the primary has lost, it says how to read them there.',
      'With --save, it writes tables to a file. With --load on the primary, it lists the rows in which they differ from the cluster.',
    ],
    statuses,
  },
  rejoin: {
    summary: 'add a lost host again, and discard its data',
    about: [
      'Run this command as root on a host that `pgcm recover` has declared lost. The host takes a base backup of the primary, and ' +
        'becomes a standby. If it has commits that the cluster lacks, the command asks first.',
      'On a member that keeps commits which the primary has lost, it asks, and then lets pgcm repair that member.',
    ],
    statuses,
  },
  'repair-etcd': {
    summary: 'repair the member of etcd on this host',
    about: [
      'Run this command as root on a database host or a witness whose etcd has lost its data, has a new address, or was left ' +
        'behind by `pgcm recover`. The member is replaced by a new one, which gets its data from the others. The command also ' +
        'frees space if etcd is full. It needs a majority of etcd, and is only for an etcd that `pgcm init` has created.',
    ],
    statuses,
  },
  'repair-role': {
    summary: 'let the standbys log in again after their role was changed',
    about: [
      'Run this command as root on the primary if `pgcm status` names it. It gives the role of the standbys (standby-user) the ' +
        "password from this host's password file, and lets it log in and replicate without limits. It creates the role if it was dropped.",
    ],
    statuses,
  },
  'recover-data': {
    summary: "work on PostgreSQL's files for a recovery",
    about: [
      '`pgcm recover` and `pgcm rejoin` run this command as the owner of the data. Do not run it yourself.',
    ],
  },
} as const satisfies Record<string, CommandText>;
