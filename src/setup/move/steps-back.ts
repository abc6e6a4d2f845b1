import { dirname, join } from 'node:path';
import { readSettings } from '../../adapters/postgres/settings/settings.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import { nextHosts, steererOf, turnedBack, type MoveIn, type StageBack } from '../../domain/move/move-in.js';
import { removeFile, removeIfEmpty } from '../../util/files/folders.js';
import { statePath } from '../../util/files/state-paths.js';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { debianClusterOf } from '../debian/cluster.js';
import { SANDBOX_DROP_IN } from '../packaging/folders.js';
import { packagedServer } from '../packaging/local.js';
import { removeFiles } from '../packaging/units.js';
import { restoreBouncer } from '../hand-back/bouncer.js';
import { dropOwnRoles, restoreSettings, resumeArchiving } from '../hand-back/database.js';
import { SUPERVISE_DROP_IN } from '../hand-back/steps.js';
import { deleteState, stopBouncers, stopSupervise } from '../leave/leave-host.js';
import { forget } from '../leave/leave.js';
import { places } from '../places.js';
import { editAsPostgres } from '../programs/postgres-files.js';
import { isRunning, stopPostgres } from '../programs/postmaster.js';
import { hostStore, coordinationOf, entitlementOf } from '../programs/roster.js';
import { insist, type Step } from '../steps.js';
import { startFormer } from './former-unit.js';
import { launchNow } from './moving-host.js';
import { ask, isSupervised, lookAgain, note, startUnmanaged, SUPERVISE, type Moving } from './moving.js';
import { jobGate } from '../../adapters/etcd/stores/operations/job-gate.js';
import { moveJob } from '../../domain/operations/jobs.js';
import { pooledEndpoint } from '../programs/endpoints.js';
import { NEXT_PASSWORD } from '../roles/own-role.js';

export interface MovingBack extends Moving {
  /** As it will be once this run has turned it. */
  readonly move: MoveIn;
  /** Receives a sentence for the end of the output. */
  readonly tell: (text: string) => void;
}

const isPrimary = ({ move, host }: MovingBack): boolean => move.primary === host.name;

/** What pgcm knows of the cluster now, as a change to the record. */
export async function reversal(given: Moving): Promise<(move: MoveIn) => MoveIn> {
  const { etcd, log, signal } = given;
  const found = await entitlementOf({ etcd, log }).read(signal);
  if (found.kind === 'bad')
    throw new PgcmError('refused', `pgcm cannot tell which member is the primary: ${found.why}`);
  const record = found.kind === 'record' ? found.record : undefined;
  if (record?.claim !== undefined)
    throw new PgcmError(
      'refused',
      `${record.claim.member} is being promoted. Run this command again in a minute`,
    );
  const { members } = await coordinationOf({ etcd, log }).read(signal);
  const { admitted } = await hostStore(given).read(signal);
  const known = [...members, ...admitted].map(({ name }) => name);
  return (move) => turnedBack(move, record?.primary, known);
}

export function reverseStep(given: Moving): Step {
  return {
    what: 'note the way back in etcd',
    run: async () => given.store.change(await reversal(given), given.signal, jobGate(given, moveJob('back'))),
  };
}

/** The steps of one stage of `pgcm move-back`. It is safe to repeat them. */
export function stepsBack(stage: StageBack, given: MovingBack): readonly Step[] {
  switch (stage) {
    case 'release':
      return [release(given)];
    case 'restore':
      return [
        leaveProxies(given),
        restoreServer(given),
        ...(isPrimary(given) ? [endCluster(given)] : []),
        deleteFiles(given),
        ...(given.host.ranBouncer === true ? [startSitesBouncer(given)] : []),
      ];
    case 'return':
      return [startAgain(given), resume(given)];
  }
}

function release(given: MovingBack): Step {
  const { system, host, store, etcd, log, signal } = given;
  return {
    what: 'stop pgcm supervise for good, and leave PostgreSQL running',
    run: async () => {
      const wasSupervised = await isSupervised(given);
      if (isPrimary(given)) {
        const isAlone = async (): Promise<boolean> =>
          (await coordinationOf({ etcd, log }).read(signal)).reports.every(({ name }) => name === host.name);
        await insist(
          'waiting until pgcm has stopped on the standbys',
          30_000,
          isAlone,
          'To see where it runs: pgcm status',
          signal,
        );
      }
      await stopSupervise(system);
      await system.run('sync', ['--', '/etc/systemd/system/multi-user.target.wants']);
      try {
        // Until a moment ago, this member could be promoted or replaced.
        const reverse = await reversal(given);
        await store.change((move) => {
          if (reverse(move).primary === given.move.primary) return reverse(move);
          throw new PgcmError(
            'refused',
            `${reverse(move).primary} has just become the primary. Run this command again`,
          );
        }, signal);
      } catch (error) {
        if (wasSupervised && !signal.aborted) await system.enable(SUPERVISE);
        throw error;
      }
      await note(given, 'back', 'nobody');
    },
  };
}

function leaveProxies(given: MovingBack): Step {
  const { system, host, tell } = given;
  return {
    what: "stop this host's PgBouncers and pgcm proxy, and restore PgBouncer's files",
    run: async (report) => {
      // Without the template, the move has not got as far as PgBouncer, which is then still the site's.
      if (await system.exists(places.bouncerTemplate)) await stopBouncers(system).run(report);
      await system.run('systemctl', ['stop', 'pgcm-upkeep']);
      await forget({ ...given, name: host.name, isExternalEtcd: true });
      await restoreBouncer(system, host.ranBouncer === true ? () => undefined : tell);
    },
  };
}

function restoreServer(given: MovingBack): Step {
  const { system, host, cluster } = given;
  const data = cluster.dataDirectory;
  return {
    what: "take pgcm's settings and rules out of PostgreSQL's configuration",
    run: async () => {
      // Without the secrets, pgcm has not changed these files, or has already restored them.
      const secrets = await readSecrets(system);
      if (secrets?.takeover !== undefined) {
        // A standby keeps streaming until the manager replaces these two. Commits may be waiting for it.
        const stream = Object.entries(isPrimary(given) ? {} : await readSettings(data)).filter(([name]) =>
          ['primary_conninfo', 'primary_slot_name'].includes(name),
        );
        const settings = { ...host.settings, ...Object.fromEntries(stream) };
        await restoreSettings(system, { ...secrets, takeover: { ...secrets.takeover, settings } });
        const start = debianClusterOf(secrets.place)?.startFile;
        if (start !== undefined && (await system.exists(start)))
          await editAsPostgres(system, start, (text) => text.replace(/^([ \t]*)disabled\b/m, '$1manual'));
      }
      if (isPrimary(given)) {
        // After a reboot, pgcm starts even the primary as a standby, and may not have promoted it yet.
        const works = (await ask(given, 'SELECT pg_is_in_recovery()').catch(() => '')) === 'f';
        if (!works) await stopPostgres(system, data);
        await system.run('rm', ['-f', '--', join(data, 'standby.signal')], { as: 'postgres' });
        await system.run('sync', ['--', data], { as: 'postgres' });
        await startUnmanaged(given);
      }
      // The manager starts a stopped standby itself, when the pause ends.
      if (!(await isRunning(system, data))) return;
      await resumeArchiving(data, (statements) => ask(given, statements));
      await ask(given, 'SELECT pg_reload_conf()');
    },
  };
}

function endCluster(given: MovingBack): Step {
  const { system, store, tell, signal } = given;
  return {
    what: "drop pgcm's roles and functions, and delete the keys of the native cluster in etcd",
    run: async () => {
      const secrets = await readSecrets(system);
      if (secrets !== undefined) await dropOwnRoles({ system, secrets, note: tell });
      await store.forgetCluster(signal);
    },
  };
}

/** The file for etcd's password, or a certificate of the site, may be in the same folder. */
const OWN_FILES = [
  ...[
    places.config,
    places.postgresSettings,
    places.standbyPassfile,
    places.proxyPassword,
    NEXT_PASSWORD,
    places.bouncerPassword,
  ],
  ...[
    places.appPassfile,
    places.repositoryKeys,
    places.cert,
    places.key,
    places.postgresCert,
    places.postgresKey,
    places.siteCert,
    places.sitePair,
  ],
  ...[places.standbyPassword, places.bridge, places.names, places.ca, places.caKey, places.secrets],
];

function deleteFiles(given: MovingBack): Step {
  const { system, cluster, tell } = given;
  return {
    what: "delete pgcm's certificates, passwords and configuration",
    run: async () => {
      const secrets = await readSecrets(system);
      if (secrets !== undefined) await packagedServer.endGuard(system, secrets);
      await removeFiles(system, [places.bouncerDropIn, SUPERVISE_DROP_IN, SANDBOX_DROP_IN]);
      const programs = statePath(places.state, 'programs');
      const spooled = await deleteState(system, cluster.dataDirectory, [programs]);
      if (spooled !== undefined) tell(spooled);
      if (await system.exists(programs))
        tell(
          `PostgreSQL may still run from the copy of its binaries in ${programs}. Delete that directory only after its next restart.`,
        );
      await system.succeeds('gpasswd', ['--delete', 'postgres', 'pgcm']);
      await system.removeFolders([places.tokens, places.proxyState]);
      // The next move needs the site's own CA again.
      const { authority } = given.host;
      const isSites = authority !== undefined && authority.trim() === (await system.read(places.ca))?.trim();
      const own = OWN_FILES.filter((file) => !isSites || (file !== places.ca && file !== places.caKey));
      for (const file of own.flatMap((one) => [`${one}.pgcm-new`, one])) await removeFile(file);
      await system.run('sync', ['--', dirname(places.config)]);
    },
  };
}

/** A failure must not keep the manager from its return. */
function startSitesBouncer({ system, tell }: MovingBack): Step {
  const { unit } = pooledEndpoint;
  return {
    what: 'start PgBouncer with its old configuration',
    run: async () => {
      if (await system.isActive(unit)) return;
      await system.succeeds('systemctl', ['reset-failed', unit]);
      await system.enable(unit).catch((error: unknown) => {
        if (!hasCode(error, 'unavailable', 'timed-out')) throw error;
        tell(error.message);
      });
    },
  };
}

/** pgcm's backups turn archive_mode on, and only a restart turns it off again. */
const KEEPS_ALL_WAL = `SELECT current_setting('archive_mode') <> 'off'
  AND concat(current_setting('archive_command'), current_setting('archive_library', true)) = ''`;

function startAgain(given: MovingBack): Step {
  const { system, manager, host, cluster, signal } = given;
  return {
    what: `start ${manager.name}`,
    run: async () => {
      await note(given, 'back', 'between');
      if (
        isPrimary(given) &&
        steererOf(given.move, host.name) !== 'former' &&
        !(await system.isActive(host.unit))
      ) {
        const launch = await launchNow(system, host);
        // The pause keeps the manager from acting before all members are back.
        await manager.setPaused(system, launch, true);
        await manager.forgetStandbys(system, launch);
      }
      // A paused manager leaves a stopped server alone.
      const before = await lookAgain(given);
      if (isPrimary(given) && before.isPaused && (before.leader ?? host.name) === host.name)
        await startUnmanaged(given);
      await startFormer(system, host);
      const steers = async (): Promise<boolean> => {
        const { leader, members, isPaused } = await lookAgain(given);
        if (!members.some(({ name }) => name === host.name) || (isPaused && leader === undefined))
          return false;
        if (!(await isRunning(system, cluster.dataDirectory))) return !isPrimary(given);
        // Its keys can be left from before the move, but its connection cannot.
        const follows = `NOT pg_is_in_recovery() OR EXISTS (SELECT FROM pg_stat_wal_receiver
          WHERE status = 'streaming' AND strpos(conninfo, '${places.standbyPassfile}') = 0)`;
        const works = (await ask(given, `SELECT ${manager.isConnected} AND (${follows})`)) === 't';
        return (
          works &&
          (!isPaused ||
            (await ask(given, 'SELECT pg_is_in_recovery()')) === (leader === host.name ? 'f' : 't'))
        );
      };
      const advice = `Look at its log: journalctl --unit ${host.unit}. Then run this command again`;
      await insist(`waiting until ${manager.name} runs ${host.name}`, 300_000, steers, advice, signal);
      if ((await isRunning(system, cluster.dataDirectory)) && (await ask(given, KEEPS_ALL_WAL)) === 't')
        given.tell(
          `PostgreSQL on ${host.name} still runs with archive_mode on, but has no archive_command. As a primary, it keeps all WAL ` +
            `until its disk is full. When all members are back, restart it with ${manager.name}, or give it an archive_command.`,
        );
      await note(given, 'back', 'former');
    },
  };
}

function resume(given: MovingBack): Step {
  const { system, manager, host, store, signal } = given;
  return {
    what: `end the pause of ${manager.name}, if this is the last member`,
    run: async () => {
      const move = await store.read(signal);
      if (move !== undefined && nextHosts(move).length === 0) {
        const { leader, isPaused } = await lookAgain(given);
        // Without its leader, the manager would promote a standby, which may lack commits.
        if (isPaused && leader === undefined)
          throw new PgcmError(
            'refused',
            `${manager.name} has no leader, so it stays paused. Check that it runs on ${move.primary}, and PostgreSQL too. Then run this command again`,
          );
        await manager.setPaused(system, host.launch, false);
        await store.forgetCluster(signal);
        await store.end(signal);
      }
      await forgetMove();
    },
  };
}

export async function forgetMove(): Promise<void> {
  for (const file of [`${places.movingIn}.pgcm-new`, places.movingIn]) await removeFile(file);
  for (const file of [places.ca, places.secrets, places.config]) await removeIfEmpty(dirname(file));
}
