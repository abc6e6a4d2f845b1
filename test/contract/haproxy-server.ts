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
      // Wait until HAProxy is ready. During startup, the reload signal (SIGUSR2) would kill it.
      await eventually(() => started.output.includes('Loading success'), {
        limit: 10_000,
        what: 'HAProxy is running',
      });
      writeFileSync(script, `#!/bin/sh\nexec kill -USR2 ${started.pid}\n`);
      chmodSync(script, 0o755);
      giveToServer(script, 0o755);
    },
    stop: async () => {
      await server?.end('SIGTERM');
      folder.remove();
    },
  };
}
