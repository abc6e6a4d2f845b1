import { join } from 'node:path';

/** Every file and folder that a daemon keeps in its state directory. state-damage.ts says what damage means. */
export type StateEntry =
  | 'format' // the format version of all other entries
  | 'host' // the id of this host, which survives restarts
  | 'host-name.json' // the host name with which the proxy of a member has first registered
  | 'home.json' // the addresses of the machine on which this member has last run
  | 'highest' // the newest entitlement record that this member has seen
  | 'last-known' // what etcd last said about the primary and about maintenance mode
  | 'order' // the id of the last order that has restarted or rebuilt this member
  | 'data' // the system identifier of the data that this member has had
  | 'volume' // the mount point on which pgcm init or pgcm join has put the data directory
  | 'new' // the system identifier of data on which PostgreSQL has never run
  | 'unfinished' // the work that has left the data unusable
  | 'programs' // copies of the programs and libraries with which PostgreSQL was started
  | 'postmaster' // the postmaster that pgcm has started
  | 'proven-run' // the postmaster that is known to have all WAL that this member has confirmed
  | 'shutdown' // the last checkpoint of a primary that pgcm has stopped for a restart in place
  | 'slots' // the replication slots that pgcm has created
  | 'configuration' // a copy of this member's configuration files, while its data is replaced
  | 'logs' // the logs from the data directory during a rewind, if they cannot wait beside it
  | 'moved-from' // the postgresql.conf that a major upgrade has moved into the data directory
  | 'check' // a folder in which PostgreSQL checks new settings
  | 'import' // a server in which an import rehearses a schema
  | 'places' // the folders that pgcm has made for tablespaces and WAL
  | 'layout.json' // where the tablespaces and the WAL of this member lie
  | 'disks.json' // the folders and disks on which PostgreSQL has last run
  | 'exchange.json' // the plan of a replacement of the data that has begun
  | 'wal-spool' // WAL that pgcm has taken over from PostgreSQL, and has yet to archive
  | 'pgbackrest.conf' // the configuration of pgBackRest
  | 'pgbackrest-key.json' // its key for Google Cloud Storage
  | 'pgbackrest-spool' // pgBackRest's notes about archived files
  | 'pgbackrest-zone' // the time zone in which pgBackRest names the next backup
  | 'proposed-repository' // the configuration of a repository that is being tried
  | 'clone-source.json' // how to reach the repository of a clone's source, until a refresh has begun
  | 'clone-passwords' // the passwords that pgcm has chosen for the roles of a clone
  | 'role-notes.json' // the roles in which the data of the last restore has differed
  | 'fetched-segment' // a WAL segment from the archive, for a moment
  | 'inheritance.json' // what a cluster from a backup takes over from the old one
  | 'follower' // the state of a follower, and the socket and the log of its server
  | 'upgrade' // how far a major upgrade has got
  | 'upgrade-work' // the work folder of a major upgrade
  | 'recovery.json' // the newest notice of a recovery
  | 'members.json' // the members that this host asks for such a notice
  | 'etcd-members.json' // on an application host, the members of etcd
  | 'etcd-copy.json' // the keys from which pgcm recover starts a new etcd
  | 'lost-commits.json' // the commits of this returned member that the cluster lacks
  | 'kept-commits.json' // the commits that a primary has lost, and for which this member keeps its data
  | 'known-past.json' // the timelines of the data that are known to be the cluster's
  | 'earlier-data' // an empty file: the data is from before the join and not counted yet, or has a timeline from outside the cluster
  | 'notify.json' // the URLs for notifications, for a start without etcd
  | 'salvage' // the socket and the log of pgcm salvage
  | `restored-${string}` // a file that restore_command has just fetched
  | 'rebuild' // the socket and the log of a server that prepares new data for a rebuild
  | 'restore'; // the same for a restore

export function statePath(stateDirectory: string, entry: StateEntry): string {
  return join(stateDirectory, entry);
}
