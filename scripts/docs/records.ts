import {
  backupRequest,
  backupState,
  repositoryRecord,
  verifyState,
} from '../../src/adapters/etcd/stores/operations/backup-records.js';
import { z } from 'zod';
import { clusterList } from '../../src/cli/status/clusters.js';
import { databaseChange, databaseList } from '../../src/cli/database/results.js';
import { setupResult, tokenResult } from '../../src/cli/setup/results.js';
import { clusterStatus, history, switchoverPlan } from '../../src/cli/text/json.js';
import { FORMAT } from '../../src/domain/formats.js';
import { damageMeanings } from '../../src/util/files/state-damage.js';
import {
  listedMember,
  memberReport,
  moveRequest,
} from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { entitlement } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { switchoverReport } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import { enrolment, removal } from '../../src/adapters/etcd/stores/hosts/host-store.js';
import { hostLogin, inheritedLists } from '../../src/adapters/etcd/stores/hosts/login-store.js';
import { lockHolder } from '../../src/adapters/etcd/stores/switchover/lock-key.js';
import { clientsRequest } from '../../src/adapters/etcd/stores/cluster/client-requests.js';
import { clientsDocument, logsDocument } from '../../src/cli/inspect/json.js';
import { nodeState } from '../../src/adapters/etcd/stores/cluster/node-registration.js';
import {
  clusterSpec,
  journalEntry,
  operationRecord,
  specVersion,
} from '../../src/adapters/etcd/stores/operations/operation-records.js';
import { pauseRequest } from '../../src/adapters/etcd/stores/switchover/pause-requests.js';
import { proxyState, seenProxy } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { topology } from '../../src/adapters/etcd/stores/cluster/topology-store.js';
import { vipReport, virtualAddress } from '../../src/adapters/etcd/stores/hosts/vip-store.js';
import { code, escapeBars, table } from './markdown.js';
import { caChange, certificateNames } from '../../src/adapters/etcd/stores/hosts/certificate-store.js';
import { moveInRecord } from '../../src/adapters/etcd/stores/hosts/move-in-store.js';
import { importRecord } from '../../src/adapters/etcd/stores/operations/import-records.js';
import { hostReport } from '../../src/adapters/etcd/stores/hosts/host-reports.js';
import { sortOrderRecord } from '../../src/adapters/etcd/stores/cluster/sort-order-store.js';
import { twinReport } from '../../src/adapters/etcd/stores/hosts/twins.js';
import { turnRecord } from '../../src/adapters/etcd/stores/hosts/turn-store.js';
import {
  lostCommits,
  recoveryNotice,
  signedNotice,
} from '../../src/adapters/etcd/stores/cluster/recovery-records.js';
import { notifyState } from '../../src/adapters/etcd/stores/operations/notify-store.js';

export interface RecordEntry {
  readonly title: string;
  /** The key of the record in etcd, or the command that prints the record. */
  readonly where: string;
  readonly about: string;
  readonly record: { readonly schema: z.ZodType };
  /** For a record that only pgcm reads: the file in stores/ with its schema. The page names it instead of the fields. */
  readonly internal?: string;
}

/** All JSON values ("records") that pgcm stores in etcd or prints, in the order of docs/reference/records.md. */
export const allRecords: readonly RecordEntry[] = [
  {
    title: 'The holder of the failover lock',
    where: '/master/LEASE',
    about:
      'To request the lock, `pgcm failover` or `pgcm cleanup` writes a key that is named after its own etcd lease. If several ' +
      'keys exist, the oldest key (the smallest create revision) holds the lock. The predecessor of pgcm, pgsql-cluster-manager, uses the ' +
      'same lock, so the two tools never run a switchover at the same time. The keys of pgsql-cluster-manager have an empty value.',
    record: lockHolder,
  },
  {
    title: 'The pause request',
    where: '/pgcm/failover/request',
    about:
      'With this key, `pgcm failover` asks every proxy to pause its clients, and later to let them continue. The key has the ' +
      'same lease as the failover lock. If `pgcm failover` is killed, the lease expires, and etcd deletes the key.',
    record: pauseRequest,
  },
  {
    title: 'A proxy',
    where: '/pgcm/proxies/ID',
    about:
      'Each `pgcm proxy` has its own key, and updates it whenever one of the fields below changes. The key has a lease of 10 seconds, which the proxy renews.',
    record: proxyState,
  },
  {
    title: 'A proxy that has registered at least once',
    where: '/pgcm/proxies-seen/ID',
    about:
      'Each `pgcm proxy` also writes this key when it registers in etcd. The key stays after the proxy exits, so that pgcm can report a ' +
      'proxy that has disappeared. `pgcm cleanup --forget-proxy ID` deletes the key.',
    record: seenProxy,
  },
  {
    title: 'A member',
    where: '/pgcm/cluster/members/NAME',
    about:
      'The keys below `/pgcm/cluster/` are used in native clusters, and in Pacemaker clusters with the pgcm resource agent. Each member writes its own key when it joins. The key ' +
      'stays when the member is down.',
    record: listedMember,
    internal: 'cluster/coordination-store.ts',
  },
  {
    title: 'The report of a member',
    where: '/pgcm/cluster/reports/NAME',
    about:
      'Each member updates its own key whenever one of the fields below changes. The key has a lease of 10 seconds, which the member renews.',
    record: memberReport,
    internal: 'cluster/coordination-store.ts',
  },
  {
    title: 'A host that has joined',
    where: '/pgcm/cluster/hosts/admitted/KIND/NAME',
    about: 'The join service writes this key, so that no other host can take the name.',
    record: enrolment,
    internal: 'hosts/host-store.ts',
  },
  {
    title: "A host's role in PostgreSQL",
    where: '/pgcm/logins/hosts/KIND/IDENTITY',
    about:
      'The primary applies these keys. With `/pgcm/logins/shared-closed`, it also ends the login of `pgcm_proxy`.',
    record: hostLogin,
    internal: 'hosts/login-store.ts',
  },
  {
    title: 'The lists of the hosts of a lost cluster',
    where: '/pgcm/logins/inherited',
    about: '`pgcm init --from-backup` writes this key if an old host has served only some roles.',
    record: inheritedLists,
    internal: 'hosts/login-store.ts',
  },
  {
    title: 'A host that was removed',
    where: '/pgcm/cluster/hosts/removed/KIND/NAME/IDENTITY',
    about: '`pgcm remove` writes this key. It stays for ever, so that the host cannot come back.',
    record: removal,
    internal: 'hosts/host-store.ts',
  },
  {
    title: 'A move from Patroni',
    where: '/pgcm/cluster/move-in',
    about: '`pgcm move-in` writes this key. It stays until `pgcm move-back` has ended, which needs it.',
    record: moveInRecord,
    internal: 'hosts/move-in-store.ts',
  },
  {
    title: 'An import',
    where: '/pgcm/cluster/import',
    about:
      'The primary writes this key for `pgcm import`. A proxy reads it at its start, and after each write of the route.',
    record: importRecord,
    internal: 'operations/import-records.ts',
  },
  {
    title: 'The virtual address',
    where: '/pgcm/cluster/vip/address',
    about:
      '`pgcm vip` and `pgcm init --vip` write this key. Each host applies it with `pgcm renew`. If the key is missing, every host stays as it is.',
    record: virtualAddress,
    internal: 'hosts/vip-store.ts',
  },
  {
    title: 'The report of a host on the virtual address',
    where: '/pgcm/cluster/vip/hosts/NAME',
    about: '`pgcm renew` writes this key on each database host. Only the reports of members count.',
    record: vipReport,
    internal: 'hosts/vip-store.ts',
  },
  {
    title: 'The report of a host',
    where: '/pgcm/upkeep/NAME',
    about:
      '`pgcm upkeep` writes this key on each host of `pgcm init` and `pgcm join`. `pgcm remove` deletes it.',
    record: hostReport,
    internal: 'hosts/host-reports.ts',
  },
  {
    title: 'The turn of a host',
    where: '/pgcm/cluster/turn',
    about:
      'A host writes this key before it reboots or restarts etcd, and deletes it when it works again. The key has a lease of 10 minutes.',
    record: turnRecord,
    internal: 'hosts/turn-store.ts',
  },
  {
    title: 'The signed notice of a recovery',
    where: '/pgcm/cluster/recovery/notice',
    about:
      '`pgcm recover` writes this key. `pgcm supervise` and `pgcm proxy` keep its value in the file `recovery.json` of their state directories.',
    record: signedNotice,
    internal: 'cluster/recovery-records.ts',
  },
  {
    title: 'The notice of a recovery',
    where: '/pgcm/cluster/recovery/notice, in the field notice',
    about: 'It tells each host which etcd to use, and whether it was declared lost.',
    record: recoveryNotice,
    internal: 'cluster/recovery-records.ts',
  },
  {
    title: 'A lost host that has returned',
    where: '/pgcm/cluster/recovery/returned/HOST_ID',
    about: '`pgcm supervise` on that host writes this key, with a lease.',
    record: lostCommits,
    internal: 'cluster/recovery-records.ts',
  },
  {
    title: 'A second machine with the files of a member',
    where: '/pgcm/cluster/twins/ID',
    about:
      '`pgcm supervise` on that machine writes this key, with a lease. On a witness, `pgcm upkeep` does.',
    record: twinReport,
    internal: 'hosts/twins.ts',
  },
  {
    title: 'Notifications',
    where: '/pgcm/cluster/notify/state',
    about:
      '`pgcm notify setup` and the sending host write this key. Each host that can send has a key with a lease under `notify/senders/`. A cluster from backups has the empty key `notify/undecided` until `pgcm notify off`. The URLs are the options of the repository record `notify`.',
    record: notifyState,
    internal: 'operations/notify-store.ts',
  },
  {
    title: 'The sort order',
    where: '/pgcm/cluster/sort-order',
    about: 'The primary of a native cluster writes this key. Each member compares its own libraries with it.',
    record: sortOrderRecord,
    internal: 'cluster/sort-order-store.ts',
  },
  {
    title: 'Further names in the certificates',
    where: '/pgcm/cluster/certificates/names',
    about: '`pgcm certificates names` writes this key. Each database host applies it with `pgcm renew`.',
    record: certificateNames,
    internal: 'hosts/certificate-store.ts',
  },
  {
    title: 'A replacement of the CA',
    where: '/pgcm/cluster/certificates/authority',
    about:
      '`pgcm certificates replace-ca` writes this key. When all hosts have completed a phase, any database host begins the next one.',
    record: caChange,
    internal: 'hosts/certificate-store.ts',
  },
  {
    title: 'A request to move the primary',
    where: '/pgcm/cluster/moves/ID',
    about:
      '`pgcm supervise` writes this key when `pgcm failover` asks for a move. The target standby reads the key. `pgcm supervise` deletes the key when the switchover ends, or when the switchover loses the failover lock.',
    record: moveRequest,
    internal: 'cluster/coordination-store.ts',
  },
  {
    title: 'The spec',
    where: '/pgcm/cluster/spec',
    about:
      'The state of a native cluster that the administrator wants. Only an operation changes this key. `pgcm config list --json` prints it.',
    record: clusterSpec,
  },
  {
    title: 'An operation',
    where: '/pgcm/cluster/operations/ID',
    about:
      'A command such as `pgcm restart` writes this key, and prints its last value with `--json`. The member named in `/pgcm/cluster/runner` updates it after each step. ' +
      'etcd deletes the key a minute after the end. `pgcm operations --json` prints a list named `operations`.',
    record: operationRecord,
  },
  {
    title: 'A failover, a repair or a finished operation',
    where: '/pgcm/journal/events/ID',
    about: '`pgcm supervise` writes these keys in a native cluster, and keeps the newest 200.',
    record: journalEntry,
  },
  {
    title: 'A version of the spec',
    where: '/pgcm/journal/specs/REVISION',
    about:
      'pgcm keeps the newest 50, or as many as fit into 5 MB. `pgcm config history --json` prints a list named `versions`.',
    record: specVersion,
  },
  {
    title: 'The backups',
    where: '/pgcm/cluster/backups/state',
    about:
      'The primary writes this key after each backup, and once a minute. `pgcm backup list --json` prints it as `state`.',
    record: backupState,
  },
  {
    title: 'The tests of a restore',
    where: '/pgcm/cluster/backups/verified',
    about:
      'The member that has run the test writes this key. `pgcm backup list --json` prints it as `verified`.',
    record: verifyState,
  },
  {
    title: 'A request for a backup',
    where: '/pgcm/cluster/backups/requests/KIND',
    about:
      '`pgcm backup` and `pgcm restore` write these keys. A request is open until `backups/state` or `backups/verified` has its id.',
    record: backupRequest,
    internal: 'operations/backup-records.ts',
  },
  {
    title: 'A repository',
    where: '/pgcm/repositories/ID',
    about:
      '`pgcm backup setup` writes this key. It has secrets, so application hosts may not read it, and `pgcm upkeep` encrypts them.',
    record: repositoryRecord,
  },
  {
    title: 'The topology',
    where: '/pgcm/topology',
    about:
      'The topology describes the primary and its standbys. `pgcm supervise` updates this key whenever one of the fields below changes. If the primary changes, the same transaction also writes the ' +
      'address of the primary to `/master`. `pgcm supervise` never overwrites a topology with an older one. A PostgreSQL system identifier ' +
      'begins with the time at which initdb ran, so the topology with the lower identifier is older. If the identifiers are equal, the topology with the lower timeline is older. A timeline can have only one ' +
      'primary. So if the stored topology shows a working primary, `pgcm supervise` refuses to publish a different working primary for the same timeline. Delete this key ' +
      'if an older topology must be published, for example after you have restored PostgreSQL from a backup.',
    record: topology,
  },
  {
    title: 'A node',
    where: '/pgcm/nodes/NAME',
    about:
      'Each `pgcm supervise` that runs beside PostgreSQL writes this key, with a lease of 10 seconds. The key is for other programs: ' +
      'pgcm does not read it, and works without it if its etcd role has no permission for the key.',
    record: nodeState,
  },
  {
    title: 'A request for the clients',
    where: '/pgcm/cluster/client-requests/ID',
    about:
      'For each look of `pgcm clients`, one member writes this key, with a lease of 5 seconds. The answers do not go through etcd.',
    record: clientsRequest,
  },
  {
    title: 'Who may be promoted',
    where: '/pgcm/entitlement',
    about:
      'This key is used in native clusters, and in Pacemaker clusters with the pgcm resource agent. Just before its promotion, a standby writes the key. At all other times, `pgcm supervise` on the primary writes ' +
      'the key. The value is one line without spaces, with the fields in the order of the table below. Never edit ' +
      'this key by hand. Without this key, no member is promoted. If the key is lost, recreate it with `pgcm adopt`.',
    record: entitlement,
  },
  {
    title: 'The report of a switchover',
    where: '/pgcm/history/STARTED-ID',
    about:
      '`pgcm failover` writes a report when it ends, even if it failed. It writes no report to etcd if it never acquired the ' +
      'failover lock. pgcm keeps the newest 100 reports in etcd. `pgcm history --json` prints all of them. `pgcm failover --json` prints the ' +
      'report of its own run.',
    record: switchoverReport,
  },
  {
    title: 'The plan of a switchover',
    where: 'pgcm failover --dry-run --json',
    about:
      'The plan shows what a switchover would do now, and what would prevent it. The command changes nothing, and does not store ' +
      'the plan.',
    record: switchoverPlan,
  },
  {
    title: 'The status',
    where: 'pgcm status --json',
    about: 'The exit status of the command is 0 if the field `well` is true, otherwise 1.',
    record: clusterStatus,
  },
  {
    title: 'The list of clusters',
    where: 'pgcm status --all --json',
    about:
      'The list has only what etcd knows. The exit status of the command is 0 if there is a cluster, and no cluster has a problem.',
    record: clusterList,
  },
  {
    title: 'The history',
    where: 'pgcm history --json',
    about: 'The switchovers, and the other events.',
    record: history,
  },
  {
    title: 'The clients',
    where: 'pgcm clients --json',
    about: 'One item for each connection.',
    record: clientsDocument,
  },
  {
    title: 'The logs',
    where: 'pgcm logs --json',
    about: 'The entries of all members.',
    record: logsDocument,
  },
  {
    title: 'A token',
    where: 'pgcm token --json',
    about: 'The command needs root. For `token`, `init` and `join`, `--json` counts only as a flag.',
    record: tokenResult,
  },
  {
    title: 'The result of a setup',
    where: 'pgcm init --json',
    about:
      '`pgcm join --json` prints the same. Progress and warnings go to stderr. After an error, stdout is empty.',
    record: setupResult,
  },
  {
    title: 'The change of a database',
    where: 'pgcm database add --json',
    about:
      '`rotate` and `retire` print the same. It is printed before the passwords are set, so check the exit status too.',
    record: databaseChange,
  },
  {
    title: 'The list of databases',
    where: 'pgcm database list --json',
    about: 'Sizes, roles and pools.',
    record: databaseList,
  },
];

const INTRODUCTION = `# Records

<!-- Generated from the schemas in src/adapters/etcd/stores/ and src/cli/ by \`node scripts/update-docs.mjs\`. Do not edit. -->

This page describes the JSON that pgcm keeps in etcd, and the JSON that its commands print.

- In etcd, each key on this page is prefixed with the value of the option \`etcd-namespace\`.
- pgcm checks every record that it reads. If a record does not match this description, pgcm ignores the record and
  reports its key.
- etcd revisions are decimal strings, because they may be larger than 2^53. Durations are in milliseconds, and their field
  names end in \`_ms\`. Timestamps are in RFC 3339 format, and are informational only.
- Strings and lists that are too long are truncated.

The key \`/master\` contains the IP address of the primary, not JSON. The option \`etcd-postgres-master-key\` sets the name
of this key. pgsql-cluster-manager uses it too.

The key \`/pgcm/cluster/maintenance\` is not JSON either. It exists only while maintenance mode is on. Its value is the time
at which you ran \`pgcm maintenance on\`.

The keys below \`/pgcm/cluster/changes/\` are written whenever maintenance mode or a request to move the primary changes, or a command has changed roles or rules.
Their revisions keep a delayed write from undoing a later one. The field \`withdrawn\` names the last switchover that has
withdrawn its request, so that it cannot make another. The key \`access\` there is written when etcd gets a member or a user.

## Format versions

You upgrade one host at a time, so older and newer builds of pgcm share their data. All stored data has a format version.
**Data without a version has format 1.** This build reads and writes format ${FORMAT}.

| data | where the version is |
| --- | --- |
| a JSON record in etcd | in its field \`format\`, a number. The tables below do not repeat this field. |
| the record of who may be promoted | in its field \`format\`, but format 1 omits the field, because the first resource agent rejects it |
| the maintenance key | plain text is format 1. A later format would be JSON with the field \`format\`. |
| the address of the primary | nowhere: it is always a plain IP address |
| the files in \`agent-state-dir\` | in the file \`format\` in that directory, as a number |
| a follower's \`follower/record.json\` in that directory | in its field \`pgcm_follower\` |
| a recovery kit | in its field \`pgcm_recovery_kit\`. A kit with a key file has format 2. |
| \`pgcm-site.json\`, \`pgcm-successor.json\`, \`pgcm-departed.json\` and \`pgcm-heartbeat-HOST\` in a repository | in their fields \`pgcm_site\`, \`pgcm_successor\`, \`pgcm_departed\` and \`pgcm_heartbeat\` |

A release that only adds fields or files keeps the format. It raises the format only if an older build would misread the data.

- **Unknown fields are kept.** When pgcm rewrites a record, it keeps the fields that it does not know, also nested ones.
  Keys with a lease are the exception: they describe a running process, which writes all their fields itself.
- **An operation with an unknown kind, phase or flag is not run.** A host that takes it cancels it, and names what it does
  not know. Hosts of 0.3.0 and earlier ignore an unknown flag.
- **Data of a newer format is never overwritten or deleted,** not even by \`pgcm adopt\` or \`pgcm cleanup\`. The log and
  \`pgcm status\` name the key, and the host on which you must upgrade pgcm. PostgreSQL keeps running. A host that cannot
  read the record of who may be promoted promotes no member, and does not change the synchronous standbys.
- If \`agent-state-dir\` has a newer format, \`pgcm supervise\`, \`pgcm create\` and \`pgcm adopt\` exit with an error. They
  do not touch PostgreSQL.
- In every format, the topology has the fields \`system_identifier\` and \`timeline\`. So no build replaces a later
  topology with an earlier one. An unknown \`role\` or \`sync_state\` counts as \`"unknown"\`. If the topology has a newer
  format, pgcm still publishes the address of a new primary.

## Damaged state files

pgcm replaces the files in its state directories atomically, and flushes them to the disk. If a file still has the wrong form,
this table says what follows. An error names the file and the host. An empty \`format\`, \`host\` or \`highest\` counts as
missing. The files have no checksums, so pgcm does not notice damage that keeps their form.

| file | counts as | consequence or remedy |
| --- | --- | --- |
${damageRows().join('\n')}
`;

function damageRows(): readonly string[] {
  return Object.entries(damageMeanings).flatMap(([name, meaning]) => {
    if (meaning === 'not parsed') return [];
    if ('absent' in meaning) return `| \`${name}\` | missing | ${meaning.absent} |`;
    if ('assumed' in meaning) return `| \`${name}\` | the cautious content | ${meaning.assumed} |`;
    return `| \`${name}\` | an error | ${meaning.error.replace(/run: (.*)/, 'run `$1`')}. |`;
  });
}

/** The parts of JSON Schema that the records use. */
interface Schema {
  readonly type?: string;
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly format?: string;
  readonly description?: string;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly oneOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
}

interface Row {
  readonly path: string;
  readonly type: string;
  readonly about: string;
}

/** The whole text of docs/reference/records.md. */
export function recordsDocument(entries: readonly RecordEntry[] = allRecords): string {
  const shown = entries.filter(({ internal }) => internal === undefined);
  const internal = entries.filter((entry) => !shown.includes(entry));
  const described = new Map(shown.map((entry) => [JSON.stringify(fieldRows(entry)), linkTo(entry)]));
  const sections = shown.map((entry) => section(entry, described));
  return [INTRODUCTION, ...sections, ...(internal.length === 0 ? [] : [internalSection(internal)])].join(
    '\n',
  );
}

/** The path, type and description of every field of a record. */
export function fieldRows({ record }: RecordEntry): readonly Row[] {
  return fieldsOf(z.toJSONSchema(record.schema, { io: 'input', unrepresentable: 'any' }) as Schema, '');
}

function linkTo({ title }: RecordEntry): string {
  return `[${title}](#${title.toLowerCase().replaceAll(',', '').replaceAll(' ', '-')})`;
}

function internalSection(entries: readonly RecordEntry[]): string {
  const rows = entries.map(({ title, where, about, internal = '' }) => [
    `${title}<br>${code(internal)}`,
    code(where),
    about,
  ]);
  const about =
    "With these keys, pgcm's hosts coordinate their work. The file below each name is in the directory `src/adapters/etcd/stores/` of pgcm's source, and explains every field.";
  return `## Internal records\n\n${about}\n\n${table([['record', 'key', 'description'], ...rows])}`;
}

/** Up to this many fields are quicker to read again than to look up. */
const FEW_FIELDS = 2;

/**
 * The rows of a record, with a link in place of the fields of each object that the page describes elsewhere.
 * @param described the link for each list of fields. This function adds the objects that it describes.
 */
function rowsOnce(entry: RecordEntry, described: Map<string, string>): readonly Row[] {
  const all = fieldRows(entry);
  const leftOut = new Set<Row>();
  return all.flatMap((row) => {
    if (leftOut.has(row)) return [];
    const prefix = row.type.startsWith('list') ? `${row.path}[].` : `${row.path}.`;
    const fields = all.filter(({ path }) => path.startsWith(prefix));
    if (fields.length <= FEW_FIELDS) return [row];
    const shape = JSON.stringify(
      fields.map((field) => ({ ...field, path: field.path.slice(prefix.length) })),
    );
    const link = described.get(shape);
    if (link === undefined) {
      described.set(shape, `${code(row.path)} in ${linkTo(entry)}`);
      return [row];
    }
    for (const field of fields) leftOut.add(field);
    return [{ ...row, about: `${row.about} Fields: see ${link}.` }];
  });
}

function section(entry: RecordEntry, described: Map<string, string>): string {
  const { title, where, about } = entry;
  const rows = rowsOnce(entry, described).map(({ path, type, about: text }) => [
    code(path),
    escapeBars(type),
    escapeBars(text),
  ]);
  return `## ${title}\n\n${code(where)}\n\n${about}\n\n${table([['field', 'type', 'description'], ...rows])}`;
}

/** Returns one table row per field. Nested fields come directly after their parent. */
function fieldsOf(schema: Schema, prefix: string): readonly Row[] {
  const required = new Set(schema.required);
  return Object.entries(schema.properties ?? {}).flatMap(([name, field]) =>
    rowsOf(field, `${prefix}${name}`, required.has(name)),
  );
}

function rowsOf(field: Schema, path: string, required: boolean): readonly Row[] {
  const type = typeOf(field) + (required ? '' : ', optional');
  const own: Row = { path, type, about: field.description ?? '' };
  const { items, oneOf } = field;
  if (items !== undefined) return [own, ...fieldsOf(items, `${path}[].`)];
  if (oneOf !== undefined) return [own, ...variantsOf(oneOf, path)];
  return [own, ...fieldsOf(field, `${path}.`)];
}

/**
 * Returns the rows for an object with several variants. Each variant has one field with a constant value, which
 * identifies the variant.
 */
function variantsOf(variants: readonly Schema[], path: string): readonly Row[] {
  return variants.flatMap((variant) => {
    const [tag] = Object.entries(variant.properties ?? {}).find(([, field]) => 'const' in field) ?? [];
    const value = tag === undefined ? undefined : variant.properties?.[tag];
    return fieldsOf(variant, `${path}.`).map((row) =>
      row.path === `${path}.${tag}` || value === undefined
        ? row
        : { ...row, type: `${row.type}, with ${typeOf(value)}` },
    );
  });
}

function typeOf(schema: Schema): string {
  if ('const' in schema) return `\`${JSON.stringify(schema.const)}\``;
  if (schema.enum !== undefined)
    return schema.enum.map((value) => `\`${JSON.stringify(value)}\``).join(' | ');
  if (schema.anyOf !== undefined) return schema.anyOf.map(typeOf).join(' | ');
  if (schema.oneOf !== undefined) return 'object';
  if (schema.items !== undefined) return `list of ${typeOf(schema.items)}`;
  if (schema.format === 'date-time') return 'date';
  return schema.type ?? 'any';
}
