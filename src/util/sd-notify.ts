import { spawn } from 'node:child_process';
import type { Writable } from 'node:stream';
import { PgcmError } from '../domain/errors.js';
import { sleep, untilAborted } from './time/deadline.js';
import type { Milliseconds } from '../domain/time.js';
import { exec } from './exec.js';
import type { Service } from './tasks/service-group.js';

/** The environment variables of the sd_notify protocol (man sd_notify, sd_watchdog_enabled). */
export interface NotifyEnvironment {
  readonly NOTIFY_SOCKET?: string | undefined;
  readonly WATCHDOG_USEC?: string | undefined;
}

export interface NotifyOptions {
  /** READY=1 is sent when this promise resolves. By default the daemon is ready as soon as it runs. */
  readonly ready?: Promise<unknown> | undefined;
  /** Returns why the daemon is stuck, or undefined if it is healthy. A stuck daemon sends no watchdog messages. */
  readonly stuck?: () => string | undefined;
  /** How long the whole host may be paused. systemd counts that time, so its limit grows by as much. */
  readonly pause?: (() => Milliseconds) | undefined;
  /** The process goes on after this task, so systemd must not hear that it stops. */
  readonly goesOn?: boolean;
}

/**
 * Creates a background task that tells systemd when the daemon is ready, and then sends regular watchdog messages.
 * Node.js cannot write to systemd's notification socket, so the task runs systemd-notify. systemd accepts messages from
 * this child process only if the unit has NotifyAccess=all.
 *
 * @returns undefined if NOTIFY_SOCKET is not set, which means that systemd expects no notifications
 */
export function sdNotify(
  env: NotifyEnvironment,
  onError: (error: unknown) => void,
  { ready = Promise.resolve(), stuck = () => undefined, pause = () => 0, goesOn = false }: NotifyOptions = {},
): Service | undefined {
  if (env.NOTIFY_SOCKET === undefined || env.NOTIFY_SOCKET === '') return undefined;
  const every = watchdogInterval(env.WATCHDOG_USEC);
  // On a busy host, the start of a program can take seconds. A late message still counts, but a killed one does not.
  const timeout = Math.max(2_000, 3 * (every ?? 0));
  return {
    name: 'watchdog',
    async run(signal) {
      const send = async (state: string, on: AbortSignal): Promise<boolean> => {
        try {
          const { status, stderr } = await exec('systemd-notify', state.split(' '), { signal: on, timeout });
          if (status !== 0) throw new PgcmError('unavailable', `systemd-notify ${state}: ${stderr.trim()}`);
          return true;
        } catch (error) {
          if (!on.aborted) onError(error);
          return false;
        }
      };
      await Promise.race([ready, untilAborted(signal)]);
      const isHeard = !signal.aborted && (await send('READY=1', signal));
      const relay = isHeard && every !== undefined ? startRelay() : undefined;
      while (every !== undefined && (await sleep(every, signal)) === 'elapsed') {
        const why = stuck();
        const alive = `WATCHDOG=1 WATCHDOG_USEC=${Math.round(1_000 * (3 * every + pause()))}`;
        if (why === undefined) {
          if (relay?.writable === true) relay.write(`${alive}\n`);
          else await send(alive, signal);
        } else
          onError(
            new PgcmError(
              'internal',
              `pgcm has stopped the watchdog messages, so systemd will restart this daemon: ${why}`,
            ),
          );
      }
      relay?.destroy();
      if (every === undefined) await untilAborted(signal);
      await send(goesOn ? 'WATCHDOG=1' : 'STOPPING=1', new AbortController().signal);
    },
  };
}

/** Passes each line to systemd. It sends nothing by itself, and ends with its input or at the first error. */
const RELAY = String.raw`
  use Socket;
  my $to = pack_sockaddr_un($ENV{NOTIFY_SOCKET} =~ s/^@/\0/r);
  $0 = 'pgcm-watchdog';
  socket(my $socket, AF_UNIX, SOCK_DGRAM, 0) or exit 1;
  send($socket, tr/ /\n/r, 0, $to) or exit 1 while <STDIN>;`;

/**
 * Saves the daemon a fork for each watchdog message. If perl is missing or ends, the stream is no longer writable, and
 * at most one message is lost.
 */
function startRelay(): Writable | undefined {
  try {
    const child = spawn('perl', ['-e', RELAY], { stdio: ['pipe', 'ignore', 'ignore'], cwd: '/' });
    return child.on('error', () => undefined).stdin.on('error', () => undefined);
  } catch {
    return undefined;
  }
}

/**
 * The time between watchdog messages. It is a third of systemd's watchdog timeout (`usec`), so that one lost message
 * causes no restart.
 */
function watchdogInterval(usec: string | undefined): Milliseconds | undefined {
  const parsed = Number(usec);
  return usec !== undefined && parsed > 0 ? parsed / 1_000 / 3 : undefined;
}
