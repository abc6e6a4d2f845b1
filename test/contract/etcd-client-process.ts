/**
 * A program that watches the address of the primary in etcd, takes the failover lock, and then closes its etcd client.
 * After that, the process must exit on its own, which proves that the client left no socket or timer open. The program
 * prints its steps, so that a failed test can show them.
 *
 * Usage: node etcd-client-process.js ENDPOINT...
 */
import { describeError } from '../../src/domain/errors.js';
import { EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';
import { FakeLog } from '../fakes/log.js';
import { connect, forever, routesOf } from './etcd-support.js';

const say = (text: string): unknown => process.stdout.write(`${text}\n`);
process.on('unhandledRejection', (error) => {
  say(`UNHANDLED ${describeError(error)}`);
  process.exit(70);
});

const etcd = connect({ endpoints: process.argv.slice(2) }, { timeout: 1_000, dialTimeout: 500 });
const following = routesOf(etcd)
  .follow(() => say('the watch has reported the route'), forever)
  .catch((error: unknown) => say(`the watch has failed: ${describeError(error)}`));
const lock = new EtcdFailoverLock(etcd, '/master', new FakeLog(), 120_000);
const holder = { id: 'child', host: 'here', pid: process.pid, since: 'now' };
const locking = lock
  .acquire(holder, AbortSignal.timeout(1_500))
  .then((held) =>
    held.lost.addEventListener('abort', () => say(`the lock was lost: ${describeError(held.lost.reason)}`)),
  )
  .catch((error: unknown) => say(`the lock could not be taken: ${describeError(error)}`));
await locking;
say('closing the etcd client');
etcd.close();
await following;
say('done');
