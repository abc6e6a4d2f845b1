import { type CommandName, commandNames } from '../config/options/commands.js';
import { loadConfig, UsageError, type Loaded } from '../config/load.js';
import { omittedSecrets, showConfig } from '../config/show.js';
import type { Environment } from '../config/sources.js';
import { conductOf } from '../daemons/identity/conduct.js';
import { describeError, PgcmError } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import { requester } from '../util/requester.js';
import { Interrupted } from '../util/tasks/interrupt.js';
import { loadInSmallHeap } from '../util/small-heap.js';
import { changeBy } from './changes.js';
import type { Command, CommandOutput } from './context.js';
import { help } from './help.js';
import { withAdviceOnRights } from './not-root.js';
import { followerNote, refusalOnFollower } from './on-follower.js';
import { parseCommandLine, type Invocation } from './parse.js';
import { printable } from './printable.js';
import { buildId, version } from '../util/version.js';

export interface Streams {
  readonly stdout: CommandOutput;
  readonly stderr: CommandOutput;
}

/** Each command is loaded only when it runs, so that `pgcm --help` need not load the gRPC library. */
export type Commands = { readonly [C in CommandName]: () => Promise<{ readonly run: Command<C> }> };

export const allCommands: Commands = {
  init: () => import('./setup/init.js'),
  join: () => import('./setup/join.js'),
  token: () => import('./setup/token.js'),
  'move-in': () => import('./move/move-in.js'),
  'move-back': () => import('./move/move-back.js'),
  notify: () => import('./status/notify.js'),
  vip: () => import('./setup/vip.js'),
  roles: () => import('./roles/roles.js'),
  database: () => import('./database/database.js'),
  clients: () => import('./inspect/clients.js'),
  logs: () => import('./inspect/logs.js'),
  psql: () => import('./inspect/psql.js'),
  leave: () => import('./setup/leave.js'),
  remove: () => import('./setup/remove.js'),
  renew: () => import('./setup/renew.js'),
  certificates: () => import('./setup/certificates.js'),
  upkeep: () => import('./setup/upkeep.js'),
  listen: () => import('./setup/listen.js'),
  'hand-over-port': () => import('./setup/hand-over-port.js'),
  'update-setup': () => import('./setup/update-setup.js'),
  'join-service': () => import('./setup/join-service.js'),
  'hand-over': () => import('./setup/hand-over.js'),
  'stop-postgres': () => import('./setup/stop-postgres.js'),
  supervise: () => loadInSmallHeap(() => import('../daemons/supervise/supervise.js'), 'for-good'),
  proxy: () => loadInSmallHeap(() => import('../daemons/proxy/proxy.js'), 'while-loading'),
  failover: () => import('./switchover/failover.js'),
  cleanup: () => import('./switchover/cleanup.js'),
  create: () => import('./setup/create.js'),
  maintenance: () => import('./operations/maintenance.js'),
  config: () => import('./operations/config.js'),
  member: () => import('./operations/member.js'),
  restart: () => import('./operations/restart.js'),
  reload: () => import('./operations/reload.js'),
  import: () => import('./operations/import.js'),
  upgrade: () => import('./operations/upgrade.js'),
  rebuild: () => import('./operations/rebuild.js'),
  backup: () => import('./backup/backup.js'),
  follow: () => import('./backup/follow.js'),
  restore: () => import('./backup/restore.js'),
  operations: () => import('./operations/operations.js'),
  cancel: () => import('./operations/cancel.js'),
  adopt: () => import('./setup/adopt.js'),
  recover: () => import('./recovery/recover.js'),
  salvage: () => import('./recovery/salvage.js'),
  rejoin: () => import('./recovery/rejoin.js'),
  'repair-role': () => import('./recovery/repair-role.js'),
  'repair-etcd': () => import('./recovery/repair-etcd.js'),
  'recover-data': () => import('./recovery/recover-data.js'),
  status: () => import('./status/status.js'),
  history: () => import('./status/history.js'),
  report: () => import('./report/report.js'),
  'show-uri': () => import('./status/show-uri.js'),
  'cluster-config': () => import('./setup/cluster-config.js'),
};

/**
 * Runs pgcm. This function never throws. It prints errors on stderr.
 * @param signal - The caller aborts this signal on SIGINT, SIGTERM or SIGHUP, with an `Interrupted` error as reason.
 * @returns the exit status
 */
export async function run(
  args: readonly string[],
  env: Environment,
  given: Streams,
  signal: AbortSignal,
  commands: Commands = allCommands,
): Promise<number> {
  const streams = { stdout: printable(given.stdout), stderr: printable(given.stderr) };
  try {
    const invocation = parseCommandLine(args);
    switch (invocation.kind) {
      case 'help':
        streams.stdout.write(help(invocation.topic, invocation));
        return 0;
      case 'version':
        streams.stdout.write(`${await version(signal)}\n`);
        // Scripts take all of stdout for the version number, so the build goes to stderr.
        streams.stderr.write(`build ${await buildId()}\n`);
        return 0;
      case 'command':
        return await runCommand(invocation, env, streams, signal, commands);
    }
  } catch (error) {
    return report(error, streams.stderr);
  }
}

async function runCommand(
  { topic, flags, problems, words = [] }: Extract<Invocation, { kind: 'command' }>,
  env: Environment,
  streams: Streams,
  signal: AbortSignal,
  commands: Commands,
): Promise<number> {
  if (topic === undefined && problems.length === 0) {
    streams.stderr.write(help(undefined));
    return 2;
  }
  if (topic === 'explain') {
    // It reads no configuration, so it also works if that is broken or unreadable.
    const unused = [...flags.keys()].filter((name) => name !== 'config-file');
    const mistakes = [...problems, ...unused.map((name) => `--${name}: pgcm explain has no such option`)];
    if (mistakes.length > 0) throw new UsageError(mistakes);
    (await import('./explain/explain.js')).explain(words, streams.stdout);
    return 0;
  }
  const command = commandNames.find((name) => name === topic);
  const request = { command, flags, env, problems, signal };
  const noteFollower = (stateDirectory?: string): boolean => {
    const note = followerNote(command, flags, stateDirectory);
    if (note !== undefined) streams.stderr.write(`pgcm: ${note}\n`);
    return note !== undefined;
  };
  const loaded = await loadConfig(request).catch(async (error: unknown) => {
    noteFollower();
    throw await withAdviceOnRights(error, request);
  });
  if (command !== undefined && noteFollower(loaded.config['agent-state-dir'])) {
    const status = refusalOnFollower(command, loaded.config['etcd-endpoints']);
    if (status !== undefined) return status;
  }
  const log = await startLog(loaded, streams.stderr, command);
  if (command === undefined) {
    const { silenceOfHost } = await import('../util/machine-kind.js');
    const silence = await silenceOfHost(loaded.config['silence-timeout']);
    streams.stdout.write(showConfig(loaded, { 'silence-timeout': silence }));
    for (const warning of omittedSecrets(loaded)) log.warn(events.configWarning, {}, warning);
    return 0;
  }
  const { run: start } = await commands[command]();
  const context = {
    config: loaded.config,
    rereadConfig: async (on: AbortSignal) => (await loadConfig({ ...request, signal: on })).config,
    flags: new Set(flags.keys()),
    words,
    log,
    signal,
    env: { NOTIFY_SOCKET: env['NOTIFY_SOCKET'], WATCHDOG_USEC: env['WATCHDOG_USEC'] },
    ...streams,
  };
  const conduct = conductOf(command, context.flags);
  if (conduct !== undefined) {
    const { guardIdentity } = await import('../daemons/identity/guard.js');
    if (!(await guardIdentity(command, conduct, context))) return 0;
  }
  // A command may become PostgreSQL's user.
  const by = requester();
  const status = await start(context);
  const change = status === 0 ? changeBy(command, context) : undefined;
  if (change !== undefined)
    await (await import('./record-change.js')).recordChange(command, change, by, context);
  return status;
}

/** These commands write a full log. The other commands log only warnings and errors. */
const FULL_LOG_COMMANDS: readonly CommandName[] = [
  'supervise',
  'proxy',
  'failover',
  'cleanup',
  'renew',
  'join-service',
];

/**
 * Creates the logger. The configuration file can set `log-format`, so nothing can be logged until the file has been
 * read. Even `configFileLoading`, the event that announces the loading of the file, is logged afterwards.
 */
async function startLog(
  { config, file, warnings }: Loaded,
  stderr: CommandOutput,
  command: CommandName | undefined,
): Promise<Log> {
  const { createLog } = await import('../adapters/telemetry/log.js');
  const wanted = config['log-format'];
  const format = wanted === 'auto' ? (stderr.isTerminal ? 'logfmt' : 'json') : wanted;
  const log = createLog({ format, write: (line) => stderr.write(line) });
  const isFull = command === undefined || FULL_LOG_COMMANDS.includes(command);
  if (file !== undefined && isFull) {
    log.info(events.configFileLoading, { path: file.path });
    log.info(events.configFileLoaded, { path: file.path, hash: file.hash });
  }
  for (const warning of warnings) log.warn(events.configWarning, {}, warning);
  return isFull ? log : onlyProblems(log);
}

function onlyProblems(log: Log): Log {
  return {
    info: () => undefined,
    warn: (...line) => log.warn(...line),
    error: (...line) => log.error(...line),
    with: (fields) => onlyProblems(log.with(fields)),
  };
}

function report(error: unknown, stderr: CommandOutput): number {
  const say = (text: string): void => stderr.write(`pgcm: ${text}\n`);
  if (error instanceof UsageError) {
    error.problems.forEach(say);
    return 2;
  }
  say(describeError(error));
  if (error instanceof Interrupted) return error.exitStatus;
  if (error instanceof PgcmError) return error.code === 'usage' ? 2 : 1;
  // Any other error is a bug in pgcm, so print the stack trace for the bug report.
  if (error instanceof Error && error.stack !== undefined) stderr.write(`${error.stack}\n`);
  return 1;
}
