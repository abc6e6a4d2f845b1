import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { CommandContext } from '../../cli/context.js';
import type { Config } from '../../config/options.js';
import type { CommandName } from '../../config/options/commands.js';
import { twinRegistration } from '../../adapters/etcd/stores/hosts/twins.js';
import { nodeApi } from '../../adapters/grpc/client.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Milliseconds } from '../../domain/time.js';
import { places } from '../../setup/places.js';
import { statePath } from '../../util/files/state-paths.js';
import { sdNotify } from '../../util/sd-notify.js';
import { sleep } from '../../util/time/deadline.js';
import { apiIdentity, openEtcd } from '../parts.js';
import type { TwinConduct } from './conduct.js';
import { HomeFile, type Home } from './home.js';
import { thisMachine } from './machine.js';

type Context = Pick<CommandContext<CommandName>, 'log' | 'signal' | 'env'> & { readonly config: Config };

const INTERVAL: Milliseconds = 500;
const ANSWER_TIMEOUT: Milliseconds = 5_000;

/**
 * Keeps a command from acting for a member on another machine than the member's own.
 * @returns false if a daemon has waited, and shall now exit
 * @throws PgcmError `refused`
 */
export async function guardIdentity(
  command: CommandName,
  conduct: TwinConduct,
  context: Context,
): Promise<boolean> {
  const { config } = context;
  const isWitness = existsSync(places.witness);
  const file = new HomeFile(
    isWitness ? places.witnessHome : statePath(config['agent-state-dir'], 'home.json'),
  );
  const ownsFile = command === (isWitness ? 'upkeep' : 'supervise');
  const look = (): Promise<Home | undefined> =>
    file.elsewhere(config['member-address'], (one) => answers(one, context));
  const home = await look();
  if (home !== undefined) {
    const text = explain(home, file.path);
    if (conduct === 'moves' && !(await answers(home, context))) return true;
    if (conduct !== 'waits') throw new PgcmError('refused', `cannot run pgcm ${command}: ${text}`);
    if (ownsFile) await file.remember(home);
    context.log.error(events.secondMachine, { member: home.name, address: home.address }, text);
    if (!(await standBy(look, ownsFile, context))) return false;
  }
  // On a database host, thisMember() does this.
  if (ownsFile && isWitness)
    await file.settle({ name: config['member-name'], address: config['member-address'] });
  return true;
}

function explain({ name, address, isCopy }: Home, file: string): string {
  const found = thisMachine.addresses().join(', ') || 'no address';
  const move = isCopy === true ? `stop the other machine, and delete ${file}` : 'run here: pgcm repair-etcd';
  return (
    `this machine (${found}) has the files of ${name}, but ${name} belongs to ${address}. So pgcm does not act for it here. ` +
    `If this is a copy, switch it off. If ${name} shall move here, ${move}. See "A machine was copied" in docs/troubleshooting.md`
  );
}

async function answers({ name, api: endpoint }: Home, { config, log, signal }: Context): Promise<boolean> {
  if (endpoint === undefined) return false;
  const api = nodeApi(endpoint, await apiIdentity(config, log));
  try {
    return (await api.healthCheck(ANSWER_TIMEOUT, signal)).node === name;
  } catch (error) {
    if (signal.aborted) throw error;
    return false;
  } finally {
    api.close();
  }
}

/**
 * Waits, because the address may only be late. The boot goes on meanwhile, and `pgcm status` learns of this machine.
 * @returns false after a signal, or if the configuration has changed: it may name a new address
 */
async function standBy(
  look: () => Promise<Home | undefined>,
  reports: boolean,
  { config, log, env, signal }: Context,
): Promise<boolean> {
  const configuration = (): Promise<string> => readFile(config['config-file'], 'utf8').catch(() => '');
  const loaded = await configuration();
  const etcd = reports ? await openEtcd(config, log) : undefined;
  const registration = etcd && twinRegistration(etcd, log);
  const onError = (error: unknown): void => log.warn(events.watchdogError, { error: describeError(error) });
  const over = new AbortController();
  const running = Promise.allSettled([
    registration?.run(over.signal),
    sdNotify(env, onError, { goesOn: true })?.run(over.signal),
  ]);
  try {
    while ((await sleep(INTERVAL, signal)) === 'elapsed') {
      const home = await look();
      if ((await configuration()) !== loaded) break;
      if (home === undefined) return true;
      registration?.set({ name: home.name, address: home.address, found: thisMachine.addresses() });
    }
    return false;
  } finally {
    over.abort();
    await running;
    etcd?.close();
  }
}
