import { existsSync } from 'node:fs';
import { chown, mkdir, readdir, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import process from 'node:process';
import {
  examineCopy,
  requireApart,
  requireUsable,
  restartCopy,
  startCopy,
} from '../../operations/restore/copies.js';
import { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { findRoute, type Own } from '../../operations/restore/route.js';
import type { Repository } from '../../domain/backup/backup.js';
import { oneLine } from '../../domain/one-line.js';
import { describeTarget, type Target } from '../../domain/backup/restore-target.js';
import { exec, execOk } from '../../util/exec.js';
import { removeTree } from '../../util/files/folders.js';
import { inFolder } from '../../util/files/guarded-paths.js';
import { makeOpenFolders, makeScratchFolder } from '../../util/files/new-folders.js';
import { shellWord } from '../../util/text/shell-word.js';
import type { CommandContext } from '../context.js';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { progressLine, withSteps } from '../../util/tasks/progress.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { PgcmError } from '../../domain/errors.js';
import type { SeparateServer } from '../../operations/restore/separate-server.js';
import { targetInWords } from './target.js';

const OWNER = 'postgres';

/** `pgcm restore --into FOLDER`. */
export async function restoreInto(
  context: CommandContext<'restore'>,
  repository: Repository,
  target: Target,
  own?: Own,
): Promise<number> {
  const { config, signal, stdout, stderr } = context;
  const { folder, options, asOwner } = await enter(context, !config['dry-run']);
  await requireUsable(folder, options.member);
  const secrets = await makeScratchFolder('pgcm-');
  try {
    const tool = new PgBackRest(options, secrets);
    await tool.configure(repository, { keep: '1' });
    const say = (text: string): unknown => (config.json ? stderr : stdout).write(text);
    if (target.kind === 'time') say(`The target is ${targetInWords(target)}.\n`);
    const route = await findRoute(tool, target, signal, own);
    const copy = { options, tool, folder, route, onProgress: () => undefined };
    if (config['dry-run']) {
      await examineCopy(copy, signal);
      const message = `pgcm would restore the backup ${route.backups[0].label} into ${folder}, and replay to ${describeTarget(target)}`;
      stdout.write(
        config.json
          ? `${JSON.stringify({ outcome: { result: 'done', message } })}\n`
          : `Dry run: ${message}\n`,
      );
      return 0;
    }
    const { server, backup, warnings } = await withSteps(
      (progress) => say(`  ${progressLine(progress)}\n`),
      (onProgress) => startCopy({ ...copy, onProgress }, signal),
    );
    for (const warning of warnings) stderr.write(`Warning: ${oneLine(warning)}\n`);
    const text = `Done: a separate server has the data as of ${describeTarget(target)}. The cluster is unchanged.\n`;
    const facts = { backup: backup.label, ...factsOf(server) };
    stdout.write(config.json ? `${JSON.stringify(facts)}\n` : text + (await howToUse(server, asOwner)));
    return 0;
  } finally {
    await removeTree(secrets);
  }
}

/** `pgcm restore --into FOLDER`, without a target. */
export async function startAgain(context: CommandContext<'restore'>): Promise<number> {
  const { config, signal, stdout } = context;
  if (config['dry-run']) throw new PgcmError('usage', '--dry-run needs --to TIME');
  const { folder, options, asOwner } = await enter(context, false);
  const server = await restartCopy(options, folder, signal);
  const text = `Done: the separate server in ${folder} runs.\n${await howToUse(server, asOwner)}`;
  stdout.write(config.json ? `${JSON.stringify(factsOf(server))}\n` : text);
  return 0;
}

interface Entered {
  readonly folder: string;
  readonly options: ServerOptions;
  /** What the caller must put before a command to run it as the folder's owner. */
  readonly asOwner: string;
}

async function enter({ config, signal }: CommandContext<'restore'>, creates: boolean): Promise<Entered> {
  const folder = resolve(config.into);
  const isRoot = process.getuid?.() === 0;
  // On a host that is no member, there is no data directory to take settings from.
  const options = serverOptions({
    ...config,
    'postgres-data-dir': config['postgres-data-dir'] || '/nonexistent',
  });
  await requireApart(options, folder);
  if (isRoot) await becomeOwner(creates ? folder : undefined, signal);
  return { folder, options, asOwner: isRoot ? `runuser -u ${OWNER} -- ` : '' };
}

const factsOf = ({ folder, local, data }: SeparateServer): Readonly<Record<string, string | number>> => ({
  socket_dir: folder,
  port: local.port,
  data,
});

async function howToUse(server: SeparateServer, asOwner: string): Promise<string> {
  const folder = shellWord(server.folder);
  return `
Connect:      ${asOwner}psql -h ${folder} -p ${server.local.port} DATABASE
Start again:  pgcm restore --into ${folder}
Afterwards:   ${asOwner}${await server.program('pg_ctl')} -D ${shellWord(server.data)} stop; rm -r ${folder}
`;
}

/** PostgreSQL refuses to run as root. A folder that has files keeps its owner. */
export async function becomeOwner(folder: string | undefined, signal: AbortSignal): Promise<void> {
  const [uid = 0, gid = 0] = await Promise.all(
    ['-u', '-g'].map(async (flag) =>
      Number((await execOk('id', [flag, OWNER], { signal, timeout: 10_000 })).stdout),
    ),
  );
  if (folder !== undefined) await prepareFolder(folder, uid, gid, signal);
  process.chdir('/');
  (process as NodeJS.Process & { initgroups(user: string, group: number): void }).initgroups(OWNER, gid);
  process.setgid?.(gid);
  process.setuid?.(uid);
}

/** Creates nothing where the owner could not get to, such as in /root. `requireUsable` then says why. */
async function prepareFolder(folder: string, uid: number, gid: number, signal: AbortSignal): Promise<void> {
  let existing = folder;
  while (!existsSync(existing)) existing = dirname(existing);
  const above = existing === folder ? dirname(folder) : existing;
  const canEnter = ['-u', OWNER, '--', 'test', '-d', above, '-a', '-x', above];
  if ((await exec('runuser', canEnter, { signal, timeout: 10_000 })).status !== 0) return;
  if (!(await stat(existing)).isDirectory()) return;
  await makeOpenFolders(dirname(folder));
  if (existing !== folder)
    await inFolder(dirname(folder), (parent) => mkdir(join(parent, basename(folder)), { recursive: true }));
  await inFolder(folder, async (held) => {
    if ((await readdir(held)).every((name) => name === 'lost+found')) await chown(held, uid, gid);
  });
}
