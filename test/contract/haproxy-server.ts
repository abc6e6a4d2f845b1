import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../support/eventually.js';
import { giveToServer } from './pgbouncer-server.js';
import { serverFolder, ServerProcess } from './server-process.js';

export const HAPROXY = '/usr/sbin/haproxy';

export interface HaproxyServer {
  readonly folder: string;
  readonly file: string;
  /** The command that reloads HAProxy, like `systemctl reload haproxy`. */
  readonly reload: readonly string[];
  readonly output: string;
  /** Starts HAProxy with the current config file. */
  start(): Promise<void>;
  stop(): Promise<void>;
}

/**
 * After each start or reload, HAProxy prints "Loading success", and then restarts its master process. Until that is
 * done, HAProxy ignores the reload signal SIGUSR2. So the script waits until the master has a handler for this signal.
 * SIGUSR2 is the bit 0x800 in SigCgt, the mask of handled signals.
 */
function reloadScript(pid: number): string {
  return `#!/bin/sh
while grep -q '^SigCgt:.*[0-7]..$' /proc/${pid}/status; do sleep 0.01; done
exec kill -USR2 ${pid}
`;
}

/** Prepares an HAProxy in a temporary folder, but does not start it. The test must write the config file first. */
export function haproxyServer(): HaproxyServer {
  const folder = serverFolder('haproxy');
  const file = join(folder.path, 'haproxy.cfg');
  const script = join(folder.path, 'reload');
  let server: ServerProcess | undefined;
  return {
    folder: folder.path,
    file,
    reload: [script],
    get output() {
      return server?.output ?? '';
    },
    start: async () => {
      const started = new ServerProcess(HAPROXY, ['-W', '-f', file]);
      server = started;
      await eventually(() => started.output.includes('Loading success'), {
        limit: 10_000,
        what: 'HAProxy is running',
      });
      writeFileSync(script, reloadScript(started.pid));
      chmodSync(script, 0o755);
      giveToServer(script, 0o755);
    },
    stop: async () => {
      await server?.end('SIGTERM');
      folder.remove();
    },
  };
}
