import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { BackupPolicy, Repository } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import type { Target } from '../../domain/backup/restore-target.js';
import type { ServerState } from '../../domain/server.js';
import { EMPTY_SPEC, without, type Spec } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { type DataControlFile, readControl } from '../../adapters/postgres/data/control-file.js';
import { prepareRunning } from '../../adapters/postgres/data/create.js';
import { replaceDurably } from '../../adapters/postgres/files.js';
import {
  inheritance,
  inheritanceFile,
  readInheritance,
  type Inheritance,
} from '../../adapters/postgres/data/inheritance.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { quoteText } from '../../adapters/postgres/settings/settings.js';
import { rulesIn, storedSettings, writeSettingsFile } from '../../adapters/postgres/settings/spec-files.js';
import { rememberNew, unfinishedWork } from '../../adapters/postgres/data/state-files.js';
import { ifExists } from '../../util/files/if-exists.js';
import { configureFirst, type OldRules } from './first-rules.js';
import type { NeededSettings } from './data-settings.js';
import { addNeededSettings } from './first-settings.js';
import { mayStillRun, requireSilence, signsIn } from '../../adapters/pgbackrest/heartbeats.js';
import { isConfiguredFor } from '../../adapters/pgbackrest/pgbackrest-config.js';
import { MemberData } from './member-data.js';
import { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { findRoute } from './route.js';
import type { SeparateServer } from './separate-server.js';
import { parseSite, SITE_RECORD, type Site } from '../backup/site-record.js';
import { assignments, loweredFor } from '../../domain/operations/sizing.js';
import { describeSize, hostSize } from '../../adapters/postgres/settings/host-size.js';
import { mayCreateData } from '../../domain/permits/old-data.js';
import { cloneSettings, detachDatabases, detachSettings } from './clone.js';
import { renewPasswords } from './logins/clone-passwords.js';
import { inheritRoles } from './logins/first-roles.js';
import { endOf, lastCommitOf, recordedAfter } from './logins/present-roles.js';
import type { HostLists } from '../../domain/cluster/host-logins.js';
import { disableSubscriptions } from './logical.js';
import { succeedIfSilent } from '../backup/successor.js';
import type { OnProgress } from '../../util/tasks/progress.js';
import { forLongWork } from '../../adapters/postgres/data/patience.js';

/** WAL of this age is reason enough to refuse at once. Older WAL proves nothing: an idle cluster archives none. */
const RECENT_WAL: Milliseconds = 3 * 60_000;

export interface BackupSource {
  readonly repository: Repository;
  readonly policy: BackupPolicy;
  readonly target: Target;
  /** Whether the administrator vouches that the old cluster is gone. */
  readonly isForced: boolean;
  /** A clone only reads the repository, and runs beside the old cluster. */
  readonly isClone?: boolean;
  /** Whether the old cluster is known to have had its configuration outside the data directory. */
  readonly hadOuterFiles?: boolean;
  readonly onProgress: OnProgress;
}

/** Restores the data of a new cluster's first member. Data from an interrupted attempt is used if it is complete. */
export async function restoreFirstMember(
  options: ServerOptions,
  state: ServerState,
  source: BackupSource,
  signal: AbortSignal,
): Promise<void> {
  const isRestored = state.kind === 'stopped' && state.isNew === true;
  if (isRestored) return requireSameAttempt(options, source);
  const permit = mayCreateData(state.kind === 'empty', await unfinishedWork(options));
  if (permit === undefined)
    throw new PgcmError(
      'refused',
      `${options.dataDirectory} is not empty, so nothing was restored. Move its content away`,
    );
  const { isClone = false } = source;
  const tool = new PgBackRest(options);
  await tool.configure(source.repository, source.policy);
  try {
    const route = await findRoute(tool, source.target, signal);
    let signs: string | undefined;
    if (!source.isForced && !isClone) {
      if (Math.abs(Date.now() - route.lastAt.getTime()) < RECENT_WAL)
        throw mayStillRun(
          options.member,
          `has archived WAL at ${route.lastAt.toISOString()} (unless the repository was copied then)`,
        );
      source.onProgress('watching the repository for a minute, in case the old cluster lives');
      await requireSilence(tool, options.member, signal);
      signs = await signsIn(tool, signal);
    }
    // A record that cannot be read must not keep anybody from their data.
    const old = siteIn(await tool.readText(SITE_RECORD, signal).catch(() => ''), source);
    signal.throwIfAborted();
    const notes: string[] = [];
    let hostLists: HostLists | undefined;
    const server = async (running: SeparateServer): Promise<void> => {
      const end =
        endOf(source.target, route.lastAt) ??
        (await lastCommitOf(running, signal)) ??
        new Date(Math.min(...route.backups.map(({ endedAt }) => Date.parse(endedAt))));
      const last = isClone ? undefined : recordedAfter(old.site, end);
      const roles = await inheritRoles(options, running, last, source.isForced, signal);
      hostLists = roles.hostLists;
      await prepareRoles(options, running, signal);
      notes.push(
        ...roles.notes,
        ...(await (isClone ? detachDatabases : disableSubscriptions)(running, signal)),
      );
      if (isClone) notes.push(...(await renewPasswords(options, running, [], signal)));
      // Complete data of a clone never has the keys beside it, whenever this command is killed.
      if (isClone) await tool.forgetKeys();
    };
    const data = async (folder: string, { settings, warnings }: NeededSettings): Promise<void> => {
      let lacksRepository = false;
      // With --force, the old cluster may be alive, and must keep its backups.
      if (signs !== undefined) {
        const { systemIdentifier: system, timeline } = await controlOf(options, folder, signal);
        const successor = { member: options.member, system, timeline };
        const { hasReturned, note } = await succeedIfSilent(tool, successor, signs, signal);
        lacksRepository = hasReturned;
        if (note !== undefined) notes.push(note);
      }
      await configureMember(
        options,
        folder,
        source,
        { ...old, settings, warnings: [...warnings, ...notes], lacksRepository, hostLists },
        signal,
      );
    };
    await new MemberData(options, tool).create(permit, route, { server, data }, source.onProgress, signal);
  } finally {
    if (isClone) await tool.forgetKeys();
  }
}

/** Nobody has checked that another repository is free, and only a clone has its jobs turned off. */
async function requireSameAttempt(
  options: ServerOptions,
  { isClone, repository }: BackupSource,
): Promise<void> {
  const isSame =
    isClone === true
      ? (await readInheritance(options)).isClone === true
      : await isConfiguredFor(options, repository.id);
  if (isSame) return;
  throw new PgcmError(
    'refused',
    `${options.dataDirectory} on ${options.member} has the data of an earlier attempt, which is not from this repository, or differs in --clone. ` +
      'Repeat that command, with the same --from-backup and --repository, or move the data away',
  );
}

interface OldSite {
  readonly site: Site | undefined;
  readonly rules: OldRules;
}

/** With a damaged record, the backup's rules do not count, because they may be looser than its. */
export function siteIn(text: string | undefined, { hadOuterFiles = false }: BackupSource): OldSite {
  if (text === undefined) return { site: undefined, rules: hadOuterFiles ? 'unknown' : 'backup' };
  const site = parseSite(text);
  return { site, rules: site?.rules ?? 'unknown' };
}

interface RestoredFacts extends OldSite, NeededSettings, Pick<Inheritance, 'lacksRepository' | 'hostLists'> {
  /** Replaces the backup's settings of `pgcm config`. */
  readonly config?: Site['config'];
}

/** Gives restored data its configuration, and stores what the new cluster inherits. */
export async function configureMember(
  options: ServerOptions,
  folder: string,
  { isClone, policy }: BackupSource,
  { site, rules, config, settings, warnings, lacksRepository, hostLists }: RestoredFacts,
  signal: AbortSignal,
): Promise<void> {
  const ofRules = await configureFirst(options, folder, rules, signal);
  const restored = { ...options, dataDirectory: folder };
  if (config !== undefined && options.configFile === '')
    await writeSettingsFile(restored, { revision: 0, settings: config, hba: [] });
  const notes = [
    ...ofRules,
    ...(await addNeededSettings(restored, settings, signal)),
    ...syncNotes(site),
    ...(await sizeNotes(restored)),
    ...warnings,
    ...(isClone === true ? await detachSettings(restored, signal) : []),
    ...(isClone === true || lacksRepository === true ? [] : [keepNote(policy)]),
  ];
  await replaceDurably(
    inheritanceFile(options.stateDirectory),
    JSON.stringify(inheritance.parse({ ...site, isClone, lacksRepository, hostLists, notes })),
    0o600,
  );
  await rememberNew(options, (await controlOf(options, folder, signal)).systemIdentifier);
}

/** What etcd and the administrator must know about the restored data in the data directory. */
export async function describeFirstMember(
  options: ServerOptions,
  policy: BackupPolicy,
  signal: AbortSignal,
): Promise<
  { readonly control: DataControlFile; readonly spec: Spec } & Pick<Inheritance, 'notes' | 'hostLists'>
> {
  const { syncMode, syncStandbys, pools, notes, isClone, lacksRepository, hostLists } =
    await readInheritance(options);
  const old = { ...(await specIn(options)), syncMode, syncStandbys, ...(pools && { pools }) };
  const backup = {
    ...policy,
    isOn: lacksRepository !== true,
    isKeepUnconfirmed: true,
    fullAfter: new Date().toISOString(),
  };
  const spec = isClone === true ? { ...old, settings: cloneSettings(old.settings) } : { ...old, backup };
  return { control: await controlOf(options, options.dataDirectory, signal), spec, notes, hostLists };
}

const controlOf = (options: ServerOptions, data: string, signal: AbortSignal): Promise<DataControlFile> =>
  readControl({ ...forLongWork(options), dataDirectory: data }, signal);

export async function prepareRoles(
  options: ServerOptions,
  server: SeparateServer,
  signal: AbortSignal,
): Promise<void> {
  const { standbyUser, standbyPassword } = options;
  await prepareRunning({ ...options, local: server.local }, signal);
  if (standbyPassword === undefined) return;
  const quiet =
    'SET log_statement = none; SET log_min_error_statement = panic; SET default_transaction_read_only = off';
  await server.query(
    `${quiet}; COMMIT; ALTER ROLE "${standbyUser.replaceAll('"', '""')}" PASSWORD ${quoteText(standbyPassword)}`,
    signal,
  );
}

const keepNote = ({ keep }: BackupPolicy): string =>
  `No backup expires until you confirm or change the retention from the kit. Run: pgcm backup setup --keep-backups ${keep}`;

function syncNotes(site: Site | undefined): readonly string[] {
  if (site === undefined)
    return [
      'The sync-mode of the old cluster is unknown. If it was strict, add a standby, and run: pgcm config set sync-mode=strict',
    ];
  if (site.syncMode !== 'strict') return [];
  return [
    'sync-mode is strict, as in the old cluster, so commits wait for a standby. Join a second host, or run: pgcm config set sync-mode=async',
  ];
}

async function sizeNotes(options: ServerOptions): Promise<readonly string[]> {
  const { settings = {} } = (await storedSettings(options)) ?? {};
  const size = await hostSize(options.dataDirectory);
  const lowered = assignments(loweredFor(settings, size)).join(' ');
  if (lowered === '') return [];
  return [
    `${options.member} has only ${describeSize(size)}, so pgcm has lowered settings of the old cluster: ${lowered}`,
  ];
}

/** etcd is lost, but the settings and rules of the spec are in the member's files. */
async function specIn(options: ServerOptions): Promise<Spec> {
  const { revision = 0, settings = {} } = (await storedSettings(options)) ?? {};
  const hba = rulesIn((await ifExists(readFile(join(options.dataDirectory, 'pg_hba.conf'), 'utf8'))) ?? '');
  const own = without(settings, ['archive_mode', 'archive_command']);
  return {
    ...EMPTY_SPEC,
    revision: revision + 1,
    settings: { ...own, ...loweredFor(own, await hostSize(options.dataDirectory)) },
    hba,
  };
}
