import { once } from 'node:events';
import { createConnection } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { PlaygroundError } from '../errors.js';
import type { RunResult } from '../exec.js';

interface Answer<T> {
  readonly id?: number;
  readonly return?: T;
  readonly error?: { readonly desc: string };
}

interface ExecStatus {
  readonly exited: boolean;
  readonly exitcode?: number;
  readonly signal?: number;
  readonly 'out-data'?: string;
  readonly 'err-data'?: string;
}

/** Runs commands in a virtual machine, through qemu's guest agent. qemu serves one caller at a time. */
export class GuestAgent {
  #id = 0;

  constructor(private readonly socket: string) {}

  async answers(): Promise<boolean> {
    return this.#ask('guest-ping', {}, AbortSignal.timeout(2_000)).then(() => true, () => false); // oxfmt-ignore
  }

  async run(script: string, signal: AbortSignal): Promise<RunResult> {
    const command = { path: '/bin/bash', arg: ['-lc', script], 'capture-output': true };
    const { pid } = await this.#ask<{ pid: number }>('guest-exec', command, signal);
    for (;;) {
      const found = await this.#ask<ExecStatus>('guest-exec-status', { pid }, signal);
      if (found.exited) {
        const text = (data = ''): string => Buffer.from(data, 'base64').toString();
        const status = found.exitcode ?? 128 + (found.signal ?? 0);
        return { status, stdout: text(found['out-data']), stderr: text(found['err-data']) };
      }
      // The agent logs each question, which is slow under emulation.
      await setTimeout(1_000, undefined, { signal });
    }
  }

  async #ask<T>(execute: string, args: object, signal: AbortSignal): Promise<T> {
    const id = (this.#id += 1);
    const connection = createConnection({ path: this.socket });
    const lines = createInterface({ input: connection, signal }).on('error', () => undefined);
    try {
      await once(connection, 'connect', { signal });
      // The byte 0xFF makes the agent drop half a request from before.
      connection.write(
        Buffer.concat([Buffer.of(0xff), Buffer.from(JSON.stringify({ execute, arguments: args, id }))]),
      );
      for await (const line of lines) {
        const answer = parsed<T>(line);
        if (answer?.id !== id) continue;
        if (answer.return !== undefined) return answer.return;
        throw new PlaygroundError(`the guest agent has refused ${execute}: ${answer.error?.desc}`);
      }
      throw new PlaygroundError(`the guest agent has not answered ${execute}`);
    } finally {
      lines.close();
      connection.destroy();
    }
  }
}

/** The first line can be the rest of an answer to an abandoned request. */
function parsed<T>(line: string): Answer<T> | undefined {
  try {
    return JSON.parse(line) as Answer<T>;
  } catch {
    return undefined;
  }
}
