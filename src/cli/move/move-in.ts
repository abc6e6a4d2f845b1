import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import {
  isUnderWay,
  nextHosts,
  stagesIn,
  steererOf,
  waitsFor,
  type MoveIn,
} from '../../domain/move/move-in.js';
import { parseToken, withToken, type Token } from '../../setup/join/tokens.js';
import {
  describeMove,
  examineMember,
  newMove,
  requireMovable,
  requireSameCluster,
} from '../../setup/move/examine.js';
import {
  ask,
  isSupervised,
  startUnmanaged,
  SUPERVISE,
  WrongCommand,
  type Moving,
} from '../../setup/move/moving.js';
import { stepsIn } from '../../setup/move/steps-in.js';
import { isRunning } from '../../setup/programs/postmaster.js';
import { insist, runSteps, type Step } from '../../setup/steps.js';
import type { Command, CommandContext } from '../context.js';
import { newToken, runOrPlan } from '../setup/setup.js';
import { withoutFollower } from './open.js';
import { retreat, startFollower } from '../../setup/move/follower.js';
import { missingRights } from '../../setup/preconditions/etcd-rights.js';
import { places } from '../../setup/places.js';
import { refuseFor } from '../../setup/takeover/obstacles.js';

export const run: Command<'move-in'> = (context) =>
  withoutFollower('move-in', context, (given) => moveIn(context, given));

/** A plan names no host and needs no token. */
const NO_TOKEN = { id: '', secret: '', fingerprint: Buffer.alloc(0) };

async function moveIn(context: CommandContext<'move-in'>, given: Moving): Promise<void> {
  const { config, stdout, signal } = context;
  const { system, manager, store, etcd, masterKey } = given;
  const { via, 'dry-run': isDryRun } = config;
  if ((via === '') !== (config.token === ''))
    throw new PgcmError(
      'usage',
      'a standby needs both a host and a token. `pgcm move-in` on the primary prints the whole command. Separate the addresses of --etcd-endpoints with commas',
    );
  const token = via === '' ? NO_TOKEN : parseToken(config.token);
  if (!(await system.exists(places.movingIn)))
    refuseFor(await missingRights(etcd, { namespace: config['etcd-namespace'], masterKey }, signal));
  const stored = await store.read(signal);
  if (stored !== undefined) requireSameCluster(stored, given);
  try {
    await advance(context, given, stored, token);
  } catch (error) {
    if (isDryRun || signal.aborted || error instanceof WrongCommand) throw error;
    const move = await store.read(signal).catch(() => undefined);
    if (move?.system !== given.cluster.system || !isUnderWay(move)) throw error;
    // The way back takes a while, and may be interrupted.
    stdout.write(`\nThe move failed: ${describeError(error)}\n\n`);
    const outcome = await runSteps([retreat(given)], stdout).then(
      () =>
        `The move was taken back, and ${manager.name} runs all members. Remove the cause, and begin again on the standbys`,
      (trouble: unknown) => {
        if (hasCode(trouble, 'aborted')) throw trouble;
        return `The move is not taken back, and a lost primary may not be replaced: ${describeError(trouble)}`;
      },
    );
    throw new PgcmError('unavailable', `${outcome}. The cause: ${describeError(error)}`);
  }
}

async function advance(
  { config, stdout, signal }: CommandContext<'move-in'>,
  given: Moving,
  stored: MoveIn | undefined,
  token: Token,
): Promise<void> {
  const { system, manager, cluster, host, store } = given;
  const { via, 'dry-run': isDryRun } = config;
  if (stored !== undefined && !isDryRun) await runSteps(await startSteps(given), stdout);
  const examined = await examineMember(given, config['replace-certificate']);
  const move = stored ?? newMove(given, examined);
  const isTakenOver = steererOf(move, move.primary) === 'pgcm';
  if (!isTakenOver) await requireMovable(given, examined, stored);
  const all = stagesIn(move, host.name);
  const first = waitsFor(move, host.name, via === '' ? 'nobody' : 'pgcm');
  if (first.length > 0 && !isDryRun)
    throw new WrongCommand(
      'refused',
      `pgcm has changed nothing. First run pgcm move-in on ${first.join(', ')}`,
    );
  const stages =
    all.includes('join') && via === '' && !isDryRun ? all.filter((one) => one === 'release') : all;
  let told = '';
  const options = {
    ...given,
    examined,
    move,
    token,
    via: via || move.primary,
    tell: (text: string) => (told += `${text}\n`),
  };
  const steps: Step[] = [];
  for (const stage of stages) steps.push(...(await stepsIn(stage, options)));
  const role = host.name === move.primary ? 'the primary' : 'a standby';
  if (all.length > 1)
    stdout.write(
      `The cluster ${cluster.name} moves from ${manager.name} to pgcm. ${host.name} (${host.address}) is ${role}.\n\n`,
    );
  if (isDryRun ? all.length > 1 : steererOf(move, host.name) === 'former')
    stdout.write(await describeMove(given, examined, move));
  if (!(await runOrPlan(steps, isDryRun, stdout))) return;
  const now = (await store.read(signal)) ?? move;
  if (now.direction === 'back') throw new PgcmError('conflict', 'the way back has begun on another host');
  if (isUnderWay(now)) await startFollower(system);
  stdout.write(`\n${told}${await whatNext(given, now)}\n`);
}

/** While a move is under way, a reboot leaves PostgreSQL stopped, unless pgcm already runs it. */
async function startSteps(given: Moving): Promise<readonly Step[]> {
  const { system, cluster, host, signal } = given;
  if ((await ask(given, 'SELECT 1').catch(() => '')) === '1') return [];
  const what = 'start PostgreSQL, which is stopped';
  if (await isSupervised(given)) {
    const answers = async (): Promise<boolean> => (await ask(given, 'SELECT 1')) === '1';
    const wait = async (): Promise<void> => {
      await system.enable(SUPERVISE);
      await insist(
        `waiting until pgcm has started PostgreSQL on ${host.name}`,
        300_000,
        answers,
        'See: pgcm status',
        signal,
      );
    };
    return [{ what, run: wait }];
  }
  // Without the pause, this is the job of the former manager.
  return cluster.isPaused || (await isRunning(system, cluster.dataDirectory))
    ? [{ what, run: () => startUnmanaged(given) }]
    : [];
}

async function whatNext({ system, manager, host }: Moving, move: MoveIn): Promise<string> {
  const next = nextHosts(move);
  if (next.length === 0)
    return `pgcm runs all members now. Check the cluster: pgcm status\nThen stop pgcm supervise on the application hosts: see ${manager.page}`;
  const names = next.join(' and ');
  const isSetUp = (name: string): boolean => move.members.some((one) => one.name === name && one.isSetUp);
  if (!isSetUp(move.primary))
    return `No member replaces a lost primary now. Next, run the same command on ${names}. To go back, run: pgcm move-back`;
  if (!isSetUp(host.name))
    return `Next, run pgcm move-in on ${move.primary}. It prints the command for ${names}.`;
  const token = await newToken(system, ['--hosts', String(next.length)]);
  return `Next, run this on ${names}. The token is valid for an hour:\n  ${withToken(token, `pgcm move-in ${host.address}`)}`;
}
