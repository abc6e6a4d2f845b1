/** `relay.js FOLDER` runs the relay with its sockets in that folder. On a real host, systemd opens them. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { RelayProcess } from '../src/relay/relay-process.js';
import { buildId } from '../src/util/version.js';

const folder = process.argv[2] ?? '';
mkdirSync(folder, { mode: 0o700 });
// Nothing would start it again, so it neither saves its orders nor exits for a newer build.
const relay = new RelayProcess({ build: await buildId(), save: () => undefined, onRetired: () => undefined });
await relay.listen((name) => ({ path: join(folder, name) }));
