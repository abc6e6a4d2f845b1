import { formatAge } from '../../spans.js';
import type { Milliseconds } from '../../time.js';
import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';

const ago = (age: Milliseconds): string => `${formatAge(age, 'd')} ago`;

const BACK_UP = 'run: pgcm backup now';
const VERIFY = 'run: pgcm backup verify';
const ENDS_HOLD: Readonly<Record<string, string>> = {
  'expiry-held-after-restore': 'pgcm restore --discard',
  'expiry-held-by-upgrade': 'pgcm upgrade --finish',
};

type Overdue = { time: string; age: Milliseconds; isFuture: boolean };

const dated = ({ time, age, isFuture }: Overdue): string =>
  isFuture
    ? `dated ${time}, in the future. A clock is or was wrong, so its age is unknown`
    : `from ${ago(age)}`;

// prettier-ignore
export const ofBackups = findings({
  backup: {
    'backups-are-off': () => ['pgcm makes no backups. To begin, see: pgcm backup --help'],
    'backup-repository-fails': (v: { error: ForeignText }) => [`the backup repository has a problem: ${v.error.text}`,
      'remove that cause. If backups are to go on, then run: pgcm backup now'],
    'archive-has-gap': (v: { gap: string }) => [`the WAL archive has a gap at ${v.gap}, so the present data cannot be restored`,
      'wait for the backup that pgcm makes now, and see: pgcm backup list'],
    'last-backup-failed': (v: { error: ForeignText }) => [`the last backup failed: ${v.error.text}`, BACK_UP],
    'last-verification-failed': (v: { error: ForeignText }) => [`the last test of a restore failed: ${v.error.text}`, VERIFY],
    'backup-overdue': (v: Overdue) => [`the last backup is ${dated(v)}`, BACK_UP],
    'verification-overdue': (v: Overdue) => [`the last verified restore is ${dated(v)}`, VERIFY],
    'first-backup-overdue': () => ['there is no backup yet, and the first one is overdue', BACK_UP],
    'first-verification-overdue': () => ['no restore has been verified yet, and the first test is overdue', VERIFY],
    'verified-backup-spared': (v: { label: string }) => [`the backup ${v.label} is the last that has passed a test of a restore. It and all later ones stay until a test passes, so the repository grows`],
    'clock-behind-primary': (v: { time: string }) => [`the clock of this host is behind that of the primary, which shows ${v.time}. On both, run: timedatectl`],
    'data-kept-from-restore': (_: undefined, keeper) => [`${keeper} keeps the data from before the restore. To delete it, run: pgcm restore --discard`],
    'expiry-held-after-restore': () => ['no backup expires while the restore can be undone or repeated. To end that, run: pgcm restore --discard'],
    'expiry-held-by-restore': () => ['no backup expires while a restore runs'],
    'expiry-held-by-upgrade': () => ['no backup expires while the upgrade is unfinished. To end that, run: pgcm upgrade --finish'],
    'expiry-held-by-kit': (v: { keep: string }) => [`no backup expires until you confirm or change the retention from the recovery kit. Run: pgcm backup setup --keep-backups ${v.keep}`],
    'kit-not-stored': () => ['the backups are encrypted, so without the recovery kit they are lost with these hosts. Once you have stored it elsewhere, run: pgcm backup kit --stored'],
    'expiry-hold-forgotten': (v: { age: Milliseconds; hold: string; keep: string }) => [`old backups were due to expire ${ago(v.age)}, but pgcm waits for your decision, and the repository grows`,
      `run: ${ENDS_HOLD[v.hold] ?? `pgcm backup setup --keep-backups ${v.keep}`}`],
  },
});
