/**
 * The daemon that controls the "world", which contains all hosts of a playground. The daemon logs to world.log.
 * Usage: node main.js WORLD.JSON
 */
import { messageOf } from '../errors.js';
import { readWorldConfig } from '../world-config.js';
import { serveControl } from './control.js';
import { World } from './world.js';

const file = process.argv[2];
if (file === undefined) throw new Error('the path of the world configuration is missing');
const config = readWorldConfig(file);
const world = new World(config);
await serveControl(world, config.controlSocket);
try {
  await world.prepare();
  console.log('every host is on');
} catch (error) {
  // Keep running, so that `playground up` can fetch the error over the control socket.
  console.error(messageOf(error));
}
