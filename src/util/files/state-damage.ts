import type { StateEntry } from './state-paths.js';

/** What it means if a file does not have the form that pgcm writes. The manual prints the texts. */
export type DamageMeaning =
  /** It counts as missing. The text says why that is safe. */
  | { readonly absent: string }
  /** Its reader assumes the cautious content, which the text names. */
  | { readonly assumed: string }
  /** Reading it fails. The text is the remedy, in which FILE stands for the path. */
  | { readonly error: string }
  /** A folder, a file that may have any content, or one that pgcm writes anew for another program. */
  | 'not parsed';

export type FollowerFile = 'record.json' | 'released' | 'pause.json' | 'report.json' | 'site.json';

export const damageMeanings = {
  format: { error: 'If no newer pgcm has run on this host, run: rm FILE' },
  'host-name.json': { absent: 'The proxy takes the present host name.' },
  'home.json': { absent: 'The present machine becomes the home of the member.' },
  // It may be the only proof that the record in etcd is outdated, and entitles a member that lacks commits.
  highest: { error: 'Unless etcd was just restored from a backup, run: rm FILE' },
  'last-known': { error: 'pgcm goes on without it, and writes it again when etcd answers' },
  order: { absent: 'A restart or rebuild that is still ordered is repeated.' },
  data: { assumed: 'The member has had data of this cluster. So an empty data directory counts as a missing disk.' },
  volume: { absent: 'Only the file data tells a missing disk from a new member.' },
  new: { absent: 'The data counts as used.' },
  unfinished: { assumed: 'The data must not be started, and is checked for commits before it is replaced.' },
  postmaster: { absent: 'A running PostgreSQL counts as started by somebody else.' },
  'proven-run': { absent: 'The member proves again that it has all its WAL.' },
  shutdown: { absent: 'A stopped primary starts as a standby, which empties its unlogged tables.' },
  slots: { absent: 'pgcm lists the slots of the present members again, and drops no other.' },
  'moved-from': { assumed: 'If the configured postgresql.conf is missing, an upgrade has moved it into the data directory.' },
  'layout.json': { absent: 'New data gets the directories in disks.json.' },
  'disks.json': { absent: 'pgcm notes the disks again while PostgreSQL runs.' },
  'exchange.json': { error: 'Old and new data may be spread over the data directory and its side directories. Save them all. Then, to give them up for a base backup of the primary, run: echo {} > FILE' },
  // Its defaults would drop the old cluster's restrictions, and take a clone for the cluster itself.
  'inheritance.json': { error: 'If pgcm init --from-backup has not finished, move the data away, and repeat that command. Otherwise run: rm FILE' },
  'clone-source.json': { absent: 'The refresh of the clone is refused, and can be repeated.' },
  'role-notes.json': { absent: 'A restore that was interrupted may not name the roles that have differed.' },
  upgrade: { assumed: 'A major upgrade has begun to convert the data.' },
  'recovery.json': { error: 'pgcm goes on without it, and gets the notice again from etcd or another member' },
  'members.json': { absent: 'etcd names the members again.' },
  'etcd-members.json': { absent: 'The host begins with the configured endpoints.' },
  'etcd-copy.json': { error: 'Run pgcm recover on another member, or restore a backup' },
  // A second count could be too low, because pgcm salvage may have removed WAL.
  'lost-commits.json': { assumed: 'The host may have commits that the cluster lacks.' },
  'kept-commits.json': { assumed: 'The member may have commits that the cluster lacks, and keeps its data.' },
  'known-past.json': { absent: 'If the cluster has ever adopted a promotion by hand, the data is compared with the primary again.' },
  'notify.json': { absent: 'etcd has the URLs too.' },
  'follower/record.json': { error: 'If a newer pgcm has written it, upgrade pgcm. Otherwise run: pgcm leave' },
  // Without this file, the data counts as an incomplete copy, and is overwritten.
  'follower/released': { error: "To keep the follower's data, write into it the name of the last WAL segment that the follower has replayed. To replace the data with a backup, run: rm FILE" },
  'follower/pause.json': { assumed: 'The replay is paused as early as the data allows.' },
  'follower/report.json': { absent: 'The follower writes it in every round.' },
  'follower/site.json': { assumed: "The source's access rules are unknown, until the repository gives them again." },
  host: 'not parsed',
  'earlier-data': 'not parsed',
  programs: 'not parsed',
  configuration: 'not parsed',
  logs: 'not parsed',
  check: 'not parsed',
  import: 'not parsed',
  places: 'not parsed',
  'wal-spool': 'not parsed',
  'pgbackrest.conf': 'not parsed',
  'pgbackrest-key.json': 'not parsed',
  'pgbackrest-spool': 'not parsed',
  'pgbackrest-zone': 'not parsed',
  'proposed-repository': 'not parsed',
  'clone-passwords': 'not parsed',
  'fetched-segment': 'not parsed',
  follower: 'not parsed',
  'upgrade-work': 'not parsed',
  salvage: 'not parsed',
  rebuild: 'not parsed',
  restore: 'not parsed',
} as const satisfies Record<StateEntry | `follower/${FollowerFile}`, DamageMeaning>; // oxfmt-ignore

type Meanings = typeof damageMeanings;

/** The state files whose damage has this meaning. */
export type StateFile<Meaning = object> = {
  [Name in keyof Meanings]: Meanings[Name] extends Meaning ? Name : never;
}[keyof Meanings];
