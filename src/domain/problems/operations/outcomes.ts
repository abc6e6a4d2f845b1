import { describeFinding, type Finding } from '../../checks/finding.js';
import { adviceForKept } from '../../replication/lost-wal.js';
import { problems } from '../catalogue.js';
import type { ForeignText, Problem } from '../problem.js';
import { listed, restartAdvice, sentences, STATUS, SWITCHOVER_EFFECT, whoLacks } from './phrases.js';
import type { Lacking, PendingSettings, Why } from './phrases.js';

type Stored = { revision: number };
type Job = { job: Problem };
type Warnings = { warnings: readonly ForeignText[] };
type Rebuild = {
  source: string;
  usesBackup: boolean;
  discardsData: boolean;
  kept: Problem | undefined;
  effect: Problem;
};

type OfMembers = readonly { hosts: readonly string[]; text: string }[];

const byMember = (found: OfMembers): string =>
  sentences(...found.map(({ hosts, text }) => `${listed(hosts)}: ${text}`));

const warningsText = ({ warnings }: Warnings): string =>
  warnings.map(({ text }) => `. Warning: ${text}`).join('');

/** How an operation has ended. Its message is one text, so the advice is a part of that. */
// oxfmt-ignore
export const ended = problems({
  // All kinds:
  'order-failed': ({ why }: Why) => [why.text],
  'orders-failed': ({ errors }: { errors: readonly Problem[] }) => [byMember(errors)],
  'layout-in-way': ({ limits }: { limits: OfMembers }) => [byMember(limits)],
  'waited-in-vain': ({ until }: { until: Problem; awaited: string }) => [`pgcm has waited in vain until ${until.text}. To see why, run: pgcm status`],
  'needed-member-absent': (_, members) => [`pgcm supervise on ${members} is down, or cannot reach etcd. Start it there, or leave the member out with --force`],
  'awaited-member-removed': (_, members) => [`${members} was removed from the cluster. The steps so far stay in effect. ${STATUS}`],
  'next-primary-barred': ({ why }: Why, member) => [`${member} would have to become the primary after a start, but ${why.text}`],
  'stored-without-restart': ({ revision, why }: Stored & Why & { cause: string }) => [`revision ${revision} is stored, but no member was restarted: ${why.text}`],
  'job-in-way': ({ job }: Job & { id: string }) => [job.text],
  'made-way': (one: { isDryRun: boolean; summary: string; by: string }) => [`this ${one.isDryRun ? 'dry run' : 'stuck operation'} has made way for "${one.summary}", which ${one.by} has requested`],
  'dry-run-cancelled': () => ['a dry run changes nothing'],
  'operation-cancelled': ({ hasBegun }: { hasBegun: boolean }) => [hasBegun ? 'the steps so far stay in effect' : 'the operation had not begun'],
  'operation-in-maintenance': () => ['maintenance mode is on. To end it, run: pgcm maintenance off'],
  'operation-unknown': ({ hasBegun, part }: { hasBegun: boolean; part: Problem }) => [`${hasBegun ? 'a newer pgcm has begun this operation, and ' : ''}the pgcm that runs operations does not know ${part.text}. Upgrade all members`],
  'operation-lacks-primary': () => [`the cluster has no primary. ${STATUS}`],
  'old-data-may-be-needed': () => [`the cluster has no primary, so the old data may still be needed. ${STATUS}`],
  'operation-without-members': () => [`pgcm supervise runs on no member. ${STATUS}`],
  'operation-on-app-host': () => ['this is an application host, which may not change the cluster. Run the command on a database host'],
  'request-refused': ({ why }: Why) => [why.text],
  'operation-too-late': () => ['it could not begin within 30 minutes of its time. Request it again'],
  'no-such-member': ({ members }: { members: readonly string[] }, unknown) => [`the cluster has no member ${unknown}. Its members are ${listed(members)}`],
  'member-is-reserve': (_, member) => [`${member} is stopped, and keeps the old version. To end that, run: pgcm upgrade --finish`],
  'needed-member-in-maintenance': (_, member) => [`${member} is in maintenance. To end that, run: pgcm maintenance off ${member}`],
  'last-strict-standby': (_, member) => [`all commits would wait for ${member}, because sync-mode is strict. Add a standby, or run \`pgcm config set sync-mode=async\` first, or accept this with --force`],
  'standby-stop-effect': (one: { hasSuccessor: boolean; isStrict: boolean; hasReplica: boolean }) => {
    if (one.hasSuccessor) return ['Its readers leave first, and other clients notice nothing'];
    const commits = one.isStrict
      ? 'Commits wait until it is back, because sync-mode is strict and no other standby can confirm them'
      : 'Until it is back, commits are only on the primary, and no failover is possible';
    return [one.hasReplica ? commits : `${commits}. Read-only clients get errors, unless they may fall back to the primary`];
  },

  // A move of the primary:
  'move-would-lose': ({ losses }: { losses: readonly Finding[] }) => [`the primary could not be moved: ${losses.map(describeFinding).join('; ')}`],
  'move-would-be-refused': ({ why }: Why) => [`the primary could not be moved: ${why.text}. To accept such a problem, move the primary yourself: pgcm failover --force`],
  'move-needs-force': ({ refusals }: { refusals: readonly Finding[] }) => [`${refusals.map(describeFinding).join('; ')}; to continue anyway, run: pgcm failover --force`],
  'primary-not-moved': ({ why }: Why, member) => [`the primary is still ${member}: ${why.text}`],
  'move-repeated': ({ why }: Why) => [`the switchover was refused, and pgcm tries again: ${why.text}`],
  'failed-after-move': ({ why, summary }: Why & { summary: string }, member) => [`${member} is the primary now, but ${why.text}. "${summary}" has gone no further`],
  'moved-otherwise': ({ why }: Why, member) => [`${member} has become the primary, but not by a complete switchover: ${why.text}`],
  'moved-elsewhere': ({ wanted }: { wanted: string }, member) => [`${member} has become the primary instead of ${wanted}. See: pgcm history`],
  'primary-already': (_, member) => [`${member} is already the primary`],
  'primary-would-move': (_, member) => [`pgcm would move the primary away from ${member}`],
  'primary-moved': (_, member) => [`${member} is the primary now`],

  // configure:
  'change-is-empty': () => ['nothing would change'],
  'change-is-valid': (one: PendingSettings & Warnings) => [`the change is valid.${one.pending.length === 0 ? '' : ` A restart would be needed for ${listed(one.pending)}.`} Storing it closes no connection${warningsText(one)}`],
  'change-on-trial': (one: Warnings, members) => [`${members === '' ? 'the change is valid' : `trying the change on ${members}`}${warningsText(one)}`],
  'change-undone': ({ why }: Why) => [`${why.text}. All members keep their settings`],
  'change-failed': ({ revision, why }: Stored & Why) => [`revision ${revision} is stored, but failed on ${why.text}`],
  'change-stored': (one: Stored & PendingSettings & Lacking) => {
    const lacks = whoLacks(one, 'it');
    const state = one.pending.length === 0 && lacks === '' ? 'in effect' : 'stored';
    return [sentences(`revision ${one.revision} is ${state}`, lacks, restartAdvice(one))];
  },
  'restart-behind-job': ({ job }: Job) => [`${job.text}. Then run: pgcm restart --pending`],
  'change-outdated': () => ['the configuration has changed meanwhile. See `pgcm config history`, and try again'],
  'change-unchecked': ({ job }: Job, members) => [`${members} cannot validate the change: ${job.text}. To store the change unchecked, add --force`],
  'settings-ahead-of-etcd': (_, members) => [`${members} got newer settings than etcd has. Was etcd restored? Look at pgcm.conf in the data directory, and enter its settings with: pgcm config edit --force`],
  'change-blocks-commits': () => ['all commits would wait, because sync-mode would be strict, and no standby could confirm them. To accept this, add --force'],

  // backup-setup:
  'repository-test-failed': ({ why }: Why) => [why.text],

  // maintain:
  'maintenance-unchanged': ({ isOn }: { isOn: boolean }, member) => [`${member} is ${isOn ? 'already' : 'not'} in maintenance`],
  'maintenance-ended': ({ isDryRun }: { isDryRun: boolean }, member) => [`pgcm ${isDryRun ? 'would run' : 'runs'} PostgreSQL on ${member} again`],
  'maintenance-lacks-successor': (_, member) => [`no standby can be promoted to replace ${member}. ${STATUS}`],
  'maintenance-would-begin': ({ effect }: { effect: Problem | undefined }, member) => [`pgcm would leave ${member} alone. ${effect?.text ?? `The primary would move. ${SWITCHOVER_EFFECT}`}`],
  'maintenance-member-promoted': (_, member) => [`${member} has become the primary meanwhile. Try again`],
  'maintenance-begun': ({ isRunning }: { isRunning: boolean }, member) => [`pgcm leaves ${member} alone, ${isRunning ? 'and PostgreSQL keeps running' : 'where no standby is known to run'}. To end this, run: pgcm maintenance off ${member}`],

  // rebuild:
  'rebuild-of-primary': (_, member) => [`${member} is the primary. Move it first: pgcm failover`],
  'rebuild-without-backups': () => ['pgcm makes no backups of this cluster'],
  'rebuild-member-absent': (_, member) => [`pgcm supervise on ${member} is down, or cannot reach etcd`],
  'rebuild-loses-commits': ({ kept }: { kept: Problem }, member) => [`${kept.text}. ${adviceForKept(member)}`],
  'rebuild-of-foreign-data': ({ why }: Why, member) => [`${member}: ${why.text}`],
  'rebuild-would-copy': (one: Rebuild, member) => [`pgcm would stop ${member}, ${one.discardsData ? 'give up its data, ' : ''}and copy ${one.usesBackup ? 'the newest backup' : `the data of ${one.source}`} to it. ${one.kept === undefined ? '' : `${one.kept.text}. These would be lost. `}${one.effect.text}`],
  'rebuild-member-promoted': (_, member) => [`${member} has become the primary, and keeps its data`],
  'rebuilt-does-not-start': ({ why }: Why, member) => [`${member} does not start: ${why.text}`],
  'rebuilt-and-promoted': (_, member) => [`${member} is rebuilt, and has become the primary meanwhile`],
  rebuilt: (_, member) => [`${member} is rebuilt, and streams`],

  // reload:
  'would-reload': (_, members) => [`pgcm would reload ${members}. Clients would notice nothing`],
  'reload-failed-on-standbys': ({ why }: Why) => [`${why.text}. The primary has not reloaded`],
  reloaded: (one: PendingSettings, members) => [sentences(`PostgreSQL has reloaded its configuration on ${members}`, restartAdvice(one))],
});

/** What an operation waits for. Each text follows "until". */
export const until = problems({
  'until-job-ends': ({ job }: Job & { id: string }) => [`another job has ended: ${job.text}`],
  'until-answer': (_, members) => [`there is an answer from ${members}`],
  // 0.6.0 looks for this text in an import.
  'until-primary': () => ['the cluster has a primary'],
  'until-spared': (_, member) => [`another standby is synchronous instead of ${member}`],
  'until-successor': () => ['a standby may be promoted'],
  'until-next-attempt': () => ['pgcm can try the switchover again'],
  'until-standby': (_, member) => [`${member} is a standby`],
  'until-not-synchronous': (_, member) => [`commits no longer wait for ${member}`],
  'until-readers-left': (_, member) => [`the readers have left ${member}`],
  'until-copied': (_, member) => [`${member} has the new data`],
  'until-stopped': (_, members) => [`${members} has stopped`],
  'until-paused': () => ['the clients are paused'],
  'until-resumed': () => ['the clients continue'],
  'until-protected': () => ['a standby has every commit'],
  'until-following': (_, members) => [`the WAL streams to ${members}`],
  'until-discarded': () => ['the old data is deleted'],
  'until-streaming': (_, member) => [`${member} streams`],
});
