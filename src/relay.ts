// `pgcm relay`, which pgcm-relay.service runs. It is bundled into one file, so an update cannot take code away from it.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describeError } from './domain/errors.js';
import { RELAY_SOCKETS } from './domain/relay/lanes.js';
import { RelayProcess, type LastingOrders } from './relay/relay-process.js';
import { writeDurably } from './util/files/durable-write.js';
import { buildId } from './util/version.js';

const { LISTEN_FDS, STATE_DIRECTORY } = process.env;
if (Number(LISTEN_FDS) !== RELAY_SOCKETS.length || STATE_DIRECTORY === undefined) {
  process.stderr.write('pgcm: only systemd can start the relay. Run: systemctl start pgcm-relay.socket\n');
  process.exit(2);
}

const file = join(STATE_DIRECTORY, 'orders.json');
const complain = (what: string, error: unknown): void =>
  void process.stderr.write(`pgcm relay: cannot ${what} ${file}: ${describeError(error)}\n`);

let saving: Promise<unknown> = Promise.resolve();
const options = {
  build: await buildId(),
  save: (orders: LastingOrders): void => {
    saving = saving
      .then(() => writeDurably(file, JSON.stringify(orders)))
      .catch((error: unknown) => complain('write', error));
  },
  onRetired: (): void => void saving.then(() => process.exit(0)),
};

// Without the file, new sessions wait for the orders of the proxy.
const relay = await readFile(file, 'utf8')
  .then((text) => new RelayProcess(options, JSON.parse(text) as LastingOrders))
  .catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') complain('use', error);
    return new RelayProcess(options);
  });
// systemd passes its sockets from the file descriptor 3 on.
await relay.listen((name) => ({ fd: 3 + RELAY_SOCKETS.indexOf(name) }));
