import { readdir, readFile, readlink, realpath } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { z } from 'zod';
import { otherManagers } from '../../managers/registry.js';
import { hasCode } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import type { HostProcess, ServerSite } from '../../domain/cluster/other-manager.js';
import { quoteText } from '../../adapters/postgres/settings/settings.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { debianClusterOf } from '../debian/cluster.js';
import { sql } from '../programs/postgres.js';
import type { System } from '../system.js';
import type { Existing } from './inspect.js';

/**
 * One obstacle for each other cluster manager that runs this server, or could do so again.
 * @param except the name of a manager that the caller stops itself
 */
export async function otherManagersOf(site: ServerSite, except?: string): Promise<readonly string[]> {
  const obstacles: string[] = [];
  for (const manager of await otherManagers()) {
    const signs = manager.name === except ? [] : await manager.signs(site);
    if (signs.length === 0) continue;
    const found = signs.map(({ seen, remedy }) => `${seen} (${remedy})`).join('; ');
    obstacles.push(
      oneLine(
        `${manager.name} manages this server, or has done so, and two managers could make two primaries. ` +
          `If it is still in use, ${manager.retire}. Then remove what is left: ${found}`,
      ),
    );
  }
  return obstacles;
}

export async function siteOf(system: System, existing: Existing): Promise<ServerSite> {
  const data = await realpath(existing.place.dataDirectory);
  const running = await hostProcesses(existing.pid);
  return {
    dataDirectory: data,
    unit: debianClusterOf(existing.place)?.unit,
    settingFiles: [...new Set([existing.files.config, ...existing.lines.flatMap(({ file }) => file ?? [])])],
    processes: (...programs) => running.filter(({ words }) => programs.includes(programOf(words))),
    isData: (path) => realpath(path).then((real) => real === data, () => false), // oxfmt-ignore
    read: (path) => readUserBytes(path, { limit: LARGE_FILE }).then(String, () => undefined),
    list: async (folder) => (await readdir(folder).catch(() => [])).map((name) => join(folder, name)),
    run: (program, args) => system.run(program, args, { timeout: 10_000 }).catch(() => undefined),
    databasesWith: (table) => databasesWith(system, existing, table),
  };
}

/** The processes that run one of these programs, in the container of the process `beside`. */
export async function processesOf(
  beside: number,
  programs: readonly string[],
): Promise<readonly HostProcess[]> {
  return (await hostProcesses(beside)).filter(({ words }) => programs.includes(programOf(words)));
}

function programOf(words: readonly string[]): string {
  const [program = '', ...rest] = words.map((word) => basename(word));
  const isInterpreter = /^(python[\d.]*|(ba|da)?sh)$/.test(program);
  return isInterpreter ? (rest.find((word) => !word.startsWith('-')) ?? '') : program;
}

async function hostProcesses(postmaster: number): Promise<readonly HostProcess[]> {
  // A process can end at any moment.
  const read = (pid: number, file: string): Promise<string> =>
    readFile(`/proc/${pid}/${file}`, 'utf8').catch(() => '');
  const parent = Number(/^PPid:\s*(\d+)/m.exec(await read(postmaster, 'status'))?.[1]);
  const namespaceOf = (pid: number): Promise<string> => readlink(`/proc/${pid}/ns/pid`).catch(() => '');
  const namespace = await namespaceOf(postmaster);
  const found: HostProcess[] = [];
  for (const pid of (await readdir('/proc')).map(Number).filter(Number.isInteger)) {
    // The paths of a process in another container mean nothing here.
    const own = await namespaceOf(pid);
    if (own !== '' && namespace !== '' && own !== namespace) continue;
    const words = (await read(pid, 'cmdline')).split('\0').filter((word) => word !== '');
    const variables = (await read(pid, 'environ')).split('\0').map((one) => one.split(/=([^]*)/));
    found.push({
      pid,
      isParent: pid === parent,
      // A process that has changed its title has only one word.
      words: words.length === 1 ? (words[0] ?? '').split(' ') : words,
      environment: new Map(variables.map(([name = '', value = '']) => [name, value])),
      folder: await readlink(`/proc/${pid}/cwd`).catch(() => '/'),
    });
  }
  return found;
}

async function databasesWith(system: System, { place }: Existing, table: string): Promise<readonly string[]> {
  const all = 'SELECT json_agg(datname ORDER BY datname) FROM pg_database WHERE datallowconn';
  const found: string[] = [];
  for (const database of z.array(z.string()).parse(JSON.parse(await sql(system, place, all)))) {
    try {
      const query = `SELECT to_regclass(${quoteText(table)}) IS NOT NULL`;
      if ((await sql(system, place, query, database)) === 't') found.push(database);
    } catch (error) {
      // pg_hba.conf need not admit postgres to every database.
      if (!hasCode(error, 'unavailable')) throw error;
    }
  }
  return found;
}
