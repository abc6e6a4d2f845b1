import { getuid } from 'node:process';
import { loadConfig, UsageError, type LoadRequest } from '../config/load.js';

/**
 * Only root and the group pgcm can read the key of a host. If `error` is about such a file, this function returns a
 * copy that also says how to run the command. On an application host, sudo would not help `pgcm failover`.
 */
export async function withAdviceOnRights(error: unknown, request: LoadRequest): Promise<unknown> {
  const { command } = request;
  if (!(error instanceof UsageError) || command === undefined || getuid?.() === 0) return error;
  if (!error.isDenied) return error;
  const advice =
    (command === 'failover' ? await adviceOnAppHost(request) : undefined) ??
    'this user may not read these files: run the same command with sudo';
  return new UsageError([...error.problems, advice]);
}

async function adviceOnAppHost(request: LoadRequest): Promise<string | undefined> {
  // Without a command, loadConfig reads no keys.
  const loaded = await loadConfig({ ...request, command: undefined }).catch(() => undefined);
  const { isAppHost } = await import('./app-host.js');
  if (loaded === undefined || loaded.config['dry-run'] || !(await isAppHost(loaded.config))) return undefined;
  const { clusterFinding } = await import('../domain/problems/switchover/cluster.js');
  const { text, wayOut } = clusterFinding('run-on-application-host', [], { databaseHosts: [] });
  return `${text}: ${wayOut}`;
}
