import { createServer, type Socket } from 'node:net';
import { chmodSync } from 'node:fs';
import { onLine } from '../lines.js';
import { messageOf } from '../errors.js';
import type { Host } from './host.js';

/**
 * A simulated remote power switch (PDU) that can power off any host. The fencing agent on a node sends one line:
 * `off NAME` or `status NAME`. The switch replies with one line: `off`, `on` or `error TEXT`. The reply to `off NAME`
 * comes only after all processes on the host NAME are dead.
 */
export class PowerSwitch {
  /** Set this to false to make `off` fail, as if the switch itself had no power or no network. */
  works = true;
  refused = 0;

  constructor(private readonly hosts: ReadonlyMap<string, Host>) {}

  /** Listens on a Unix socket at `path`. Every host must be able to access this path. */
  listen(path: string): Promise<void> {
    const server = createServer((socket) => this.serve(socket));
    return new Promise((resolve, reject) => {
      server.once('error', reject);
      server.listen(path, () => {
        chmodSync(path, 0o666);
        resolve();
      });
    });
  }

  private serve(socket: Socket): void {
    // Socket errors are expected: a node that powers itself off breaks its own connection.
    socket.on('error', () => socket.destroy());
    onLine(socket, (line) => {
      void this.answer(line).then((answer) => {
        if (!socket.destroyed) socket.write(`${answer}\n`);
      });
    });
  }

  private async answer(line: string): Promise<string> {
    const [command, name = ''] = line.trim().split(/\s+/);
    const host = this.hosts.get(name);
    if (host === undefined) return `error no outlet for '${name}'`;
    if (command === 'status') return host.status().power === 'off' ? 'off' : 'on';
    if (command !== 'off') return `error unknown command '${command ?? ''}'`;
    if (!this.works) {
      this.refused++;
      return 'error the switch was told to fail';
    }
    try {
      await host.fence();
      return 'off';
    } catch (error) {
      return `error ${messageOf(error).replaceAll('\n', ' ')}`;
    }
  }
}
