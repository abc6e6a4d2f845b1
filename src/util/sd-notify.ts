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
      const send = async (state: string, on: AbortSignal): Promise<void> => {
        try {
          const { status, stderr } = await exec('systemd-notify', state.split(' '), { signal: on, timeout });
          if (status !== 0) throw new PgcmError('unavailable', `systemd-notify ${state}: ${stderr.trim()}`);
        } catch (error) {
          if (!on.aborted) onError(error);
        }
      };
      await Promise.race([ready, untilAborted(signal)]);
      if (!signal.aborted) await send('READY=1', signal);
      while (every !== undefined && (await sleep(every, signal)) === 'elapsed') {
        const why = stuck();
        if (why === undefined)
          await send(`WATCHDOG=1 WATCHDOG_USEC=${Math.round(1_000 * (3 * every + pause()))}`, signal);
        else
          onError(
            new PgcmError(
              'internal',
              `pgcm has stopped the watchdog messages, so systemd will restart this daemon: ${why}`,
            ),
          );
      }
      if (every === undefined) await untilAborted(signal);
      await send(goesOn ? 'WATCHDOG=1' : 'STOPPING=1', new AbortController().signal);
    },
  };
}

/**
 * The time between watchdog messages. It is a third of systemd's watchdog timeout (`usec`), so that one lost message
 * causes no restart.
 */
function watchdogInterval(usec: string | undefined): Milliseconds | undefined {
  const parsed = Number(usec);
  return usec !== undefined && parsed > 0 ? parsed / 1_000 / 3 : undefined;
}
