import { execPath } from 'node:process';
import { quoteSetting, settingsIn } from '../../adapters/postgres/settings/settings.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import { firstSpec, nextHosts, withChanged, type MoveIn, type StageIn } from '../../domain/move/move-in.js';
import { programFile } from '../../util/files/package-root.js';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { debianClusterOf } from '../debian/cluster.js';
import { keepCopies, openExisting } from '../init/existing.js';
import { initSteps } from '../init/init.js';
import { databaseSteps, type JoinOptions } from '../join/join.js';
import { places } from '../places.js';
import { editAsPostgres } from '../programs/postgres-files.js';
import { insist, type Step } from '../steps.js';
import type { Examined } from '../takeover/obstacles.js';
import { stopFormer } from './former-unit.js';
import { launchNow, readMovingHost, writeMovingHost } from './moving-host.js';
import { ask, isSupervised, note, WrongCommand, type Moving } from './moving.js';
import { jobGate } from '../../adapters/etcd/stores/operations/job-gate.js';
import { moveJob } from '../../domain/operations/jobs.js';
import { pooledEndpoint } from '../programs/endpoints.js';
import { certificateFile, certificateOf } from '../takeover/certificate.js';

export interface MovingIn extends Moving, Pick<JoinOptions, 'via' | 'token'> {
  readonly examined: Examined;
  readonly move: MoveIn;
  /** Receives a sentence for the end of the output. */
  readonly tell: (text: string) => void;
}

/** The steps of one stage of `pgcm move-in`. It is safe to repeat them. */
export async function stepsIn(stage: StageIn, given: MovingIn): Promise<readonly Step[]> {
  switch (stage) {
    case 'release':
      return release(given);
    case 'found':
      return [firstSettings(given), ...(await initSteps(given, given.examined)), tidy(given)];
    case 'join': {
      const standby = { takeOver: takeOverStandby(given), keepsCertificate: () => keepsCertificate(given) };
      const steps = databaseSteps({ ...given, ...standby }, given.tell);
      return [...steps.slice(0, 1).map(enrolment), ...steps.slice(1), tidy(given)];
    }
    case 'finish':
      return given.move.needsStrict ? [strictCommits(given)] : [];
  }
}

function release(given: MovingIn): readonly Step[] {
  const { system, manager, host, cluster, store, move, examined, signal } = given;
  return [
    {
      what: `note the move in ${places.movingIn} and in etcd`,
      run: async () => {
        if ((await readMovingHost(system)) === undefined)
          await writeMovingHost(system, {
            ...host,
            settings: examined.existing.takeover.settings,
            ranBouncer: await system.isActive(pooledEndpoint.unit),
            authority: await system.read(places.ca),
          });
        await store.begin(move, signal, jobGate(given, moveJob('in')));
        await note(given, 'in', 'between');
      },
    },
    {
      what: `pause ${manager.name} for the whole cluster`,
      run: async () => {
        await manager.setPaused(system, await launchNow(system, host), true);
        const isHarmless = async (): Promise<boolean> =>
          !(await system.isActive(host.unit)) || manager.hasSeenPause(system, cluster.dataDirectory);
        const what = `waiting until ${manager.name} on ${host.name} has seen the pause`;
        await insist(what, 300_000, isHarmless, `Look at its log: journalctl --unit ${host.unit}`, signal);
      },
    },
    {
      what: `stop ${manager.name} on this host for good, and leave PostgreSQL running`,
      run: async () => {
        await stopFormer(system, manager, host);
        await note(given, 'in', 'nobody');
      },
    },
  ];
}

/** The priorities must be there before the standbys are: one that must never be promoted could otherwise be chosen. */
function firstSettings(given: MovingIn): Step {
  const { store, move, host, signal } = given;
  return {
    what: "note the move-in in etcd, with the members' priorities",
    run: async () => {
      // Nobody can promote a member any more, so this answer stays true.
      const isFirstRun = (await readSecrets(given.system)) === undefined;
      if (isFirstRun && (await ask(given, 'SELECT pg_is_in_recovery()')) !== 'f')
        throw new PgcmError(
          'refused',
          `${host.name} is no longer the primary. Run on each database host: pgcm move-back`,
        );
      await note(given, 'in', 'pgcm');
      const spec = firstSpec(move);
      if (spec !== undefined) await store.beginSpec(spec, signal);
    },
  };
}

/** A mistyped or expired token is no reason to take the move back. */
const enrolment = (step: Step): Step => ({
  ...step,
  run: (report) =>
    step.run(report).catch((error: unknown) => {
      if (!hasCode(error, 'refused')) throw error;
      throw new WrongCommand('refused', `${error.message}. To give up the move, run: pgcm move-back`);
    }),
});

/** The primary's CA has replaced the one with which this standby was examined. */
async function keepsCertificate({ system, host, move, examined }: MovingIn): Promise<boolean> {
  const { existing, certificate, mayReplaceCertificate } = examined;
  const isAccepted = (await certificateOf(system, existing, host)) === 'accepted';
  // A second run has examined it with the new CA already.
  const hadOther = host.authority !== undefined && host.authority !== (await system.read(places.ca));
  const isExpected = certificate === 'accepted' || (certificate === 'foreign' && hadOther);
  if (isAccepted || !isExpected || mayReplaceCertificate) return isAccepted;
  throw new PgcmError(
    'refused',
    `${host.name} cannot keep ${certificateFile(existing)}, because ${move.primary} had another CA in ${places.ca}. Give all hosts the same, or add --replace-certificate`,
  );
}

function takeOverStandby(given: MovingIn): Step {
  const { system, examined, signal } = given;
  const { existing } = examined;
  return {
    what: "add pgcm's rules and its certificate to PostgreSQL",
    run: async () => {
      await note(given, 'in', 'pgcm');
      // An earlier run has got past this step, and pgcm may be restarting the server now.
      if (await isSupervised(given)) return;
      const takeover = (await readSecrets(system))?.takeover ?? existing.takeover;
      await keepCopies(system, existing);
      await openExisting(system, { ...existing, takeover }, signal);
      const start = debianClusterOf(existing.place)?.startFile;
      if (start !== undefined && (await system.exists(start)))
        await editAsPostgres(system, start, (text) =>
          text.replace(/^([ \t]*)(auto|manual)\b/m, '$1disabled'),
        );
    },
  };
}

/** This comes last, because a standby streams with the old lines until pgcm has written its own. */
function tidy(given: MovingIn): Step {
  const { system, manager, cluster, examined, store, host, signal } = given;
  return {
    what: `take the lines of ${manager.name} out of postgresql.conf`,
    run: async () => {
      await editAsPostgres(system, examined.existing.files.config, (text, newline) => {
        const present = settingsIn(text);
        const added = Object.entries(cluster.standbySettings)
          .filter(([name]) => present[name] === undefined)
          .map(([name, value]) => `${name} = ${quoteSetting(value)}${newline}`);
        return manager.withoutOwnLines(text) + added.join('');
      });
      // pgcm restarts a standby about now.
      const reloads = async (): Promise<boolean> => (await ask(given, 'SELECT pg_reload_conf()')) === 't';
      await insist(`reloading PostgreSQL on ${host.name}`, 300_000, reloads, 'See: pgcm status', signal);
      await store.change((move) => withChanged(move, host.name, { isSetUp: true }), signal);
    },
  };
}

function strictCommits({ system, store, signal }: MovingIn): Step {
  return {
    what: 'set sync-mode=strict, if this is the last member',
    run: async () => {
      const move = await store.read(signal);
      if (move?.needsStrict !== true || nextHosts(move).length > 0) return;
      const args = [programFile(), 'config', 'set', 'sync-mode=strict', '--config-file', places.config];
      await system.run(execPath, args, { what: 'pgcm config set sync-mode=strict', timeout: 300_000 });
      await store.change((now) => ({ ...now, needsStrict: false }), signal);
    },
  };
}
