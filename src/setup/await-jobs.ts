import type { Etcd } from '../adapters/etcd/client/client.js';
import { EtcdTurnStore } from '../adapters/etcd/stores/hosts/turn-store.js';
import { jobGate } from '../adapters/etcd/stores/operations/job-gate.js';
import { PgcmError } from '../domain/errors.js';
import { BusyError, describeJob, turnJob, type WantedJob } from '../domain/operations/jobs.js';
import { TURN_LIMIT } from '../domain/operations/upkeep.js';
import type { Milliseconds } from '../domain/time.js';
import { LogOnce } from '../util/tasks/log-once.js';
import { until } from '../util/time/until.js';

/** How the commands that change a host wait for other jobs. */

const INTERVAL: Milliseconds = 1_000;

export interface JobWaiter {
  readonly etcd: Etcd;
  readonly masterKey: string;
  readonly say: (text: string) => void;
  readonly signal: AbortSignal;
}

export function jobWaiter(
  etcd: Etcd,
  masterKey: string,
  stdout: { write(text: string): unknown },
  signal: AbortSignal,
): JobWaiter {
  return { etcd, masterKey, signal, say: (text) => stdout.write(`${text}\n`) };
}

export function awaitJobs(waiter: JobWaiter, wanted: WantedJob): Promise<void> {
  return whileBusy(waiter, () => jobGate(waiter, wanted)(waiter.signal));
}

/** Runs `leave` in a turn of its host, so that no job stops another member meanwhile. `forget` ends that turn. */
export async function leaveInTurn(
  waiter: JobWaiter,
  wanted: WantedJob & { readonly host: string },
  leave: () => Promise<void>,
): Promise<void> {
  const [store, turn] = [new EtcdTurnStore(waiter.etcd), { host: wanted.host, what: 'leaves the cluster' }];
  try {
    await whileBusy(waiter, async () => {
      const other = await store.take(turn, TURN_LIMIT, waiter.signal, jobGate(waiter, wanted));
      if (other !== undefined) throw new BusyError(turnJob(other));
    });
    await leave();
  } catch (error) {
    // If this fails, the turn expires.
    await store.release(turn.host, new AbortController().signal).catch(() => undefined);
    throw error;
  }
}

async function whileBusy({ say, signal }: JobWaiter, attempt: () => Promise<unknown>): Promise<void> {
  const said = new LogOnce();
  let hasSeenJob = false;
  const isFree = async (): Promise<boolean> => {
    try {
      await attempt();
      return true;
    } catch (error) {
      if (signal.aborted || !(error instanceof PgcmError)) throw error;
      // These commands also serve to mend a broken etcd, so only the sight of a job holds them back.
      hasSeenJob ||= error instanceof BusyError;
      if (!hasSeenJob) return true;
      const why = error instanceof BusyError ? describeJob(error.job) : error.message;
      if (said.isNew('job', why)) say(`Waiting: ${why}`);
      return false;
    }
  };
  await until(isFree, { what: 'waiting for another job', every: INTERVAL }, signal);
}
