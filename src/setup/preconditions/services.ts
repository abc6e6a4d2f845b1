import { readdir, readlink } from 'node:fs/promises';
import { hostname } from 'node:os';
import { ports } from '../places.js';
import { extraEndpoints, pooledEndpoint } from '../programs/endpoints.js';
import type { System } from '../system.js';
import { mainPid } from '../update/running-bouncer.js';

/** Why the services of a new database host could not start. */
export async function obstaclesToServices(system: System): Promise<readonly string[]> {
  const { unit: bouncer } = pooledEndpoint;
  const show = (unit: string, name: string): Promise<string> =>
    system.run('systemctl', ['show', `--property=${name}`, '--value', unit]);
  const endpoints = [pooledEndpoint, ...extraEndpoints];
  const found: string[] = [];
  for (const unit of [
    'pgcm-supervise',
    'pgcm-proxy',
    'pgcm-join.socket',
    ...endpoints.map((one) => one.unit),
  ]) {
    const state = await show(unit, 'LoadState');
    if (state !== 'loaded')
      found.push(
        `the unit ${unit} on ${hostname()} is ${state}. Run: systemctl ${state === 'masked' ? 'unmask' : 'status'} ${unit}`,
      );
    else if (unit === bouncer && (await show(unit, 'User')) !== 'postgres')
      found.push(
        `${unit}.service on ${hostname()} could not read pgcm's files. Give it User=postgres: systemctl edit ${unit}`,
      );
  }
  const wanted = [ports.api, ports.join, ...endpoints.map(({ port }) => port)];
  for (const port of await takenPorts(system, wanted, await mainPid(system, bouncer)))
    found.push(
      `another program on ${hostname()} listens on the port ${port}, which pgcm needs. Stop it for good. To find it, run: ss -ltnp sport = ${port}`,
    );
  return found;
}

const LISTENING = '0A';

/**
 * A trial with a socket would miss a second PgBouncer that shares the port of the first.
 * @param except a process that pgcm replaces
 */
export async function takenPorts(
  system: Pick<System, 'read'>,
  wanted: readonly number[],
  except: number | undefined,
): Promise<readonly number[]> {
  const files = except === undefined ? [] : await readdir(`/proc/${except}/fd`).catch(() => []);
  const replaced = await Promise.all(files.map((fd) => readlink(`/proc/${except}/fd/${fd}`).catch(() => '')));
  const tables = [await system.read('/proc/net/tcp'), await system.read('/proc/net/tcp6')];
  const taken = tables
    .join('\n')
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .filter((row) => row[3] === LISTENING && !replaced.includes(`socket:[${row[9]}]`))
    .map(([, local = '']) => Number.parseInt(local.slice(-4), 16));
  return wanted.filter((port) => taken.includes(port));
}
