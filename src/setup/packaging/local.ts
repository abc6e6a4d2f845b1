import { platform } from '../../util/this-platform.js';
import { debianServer } from '../debian/server.js';
import { rhelServer } from '../rhel/server.js';
import type { PackagedServer } from './packaged-server.js';

export const packagedServer: PackagedServer = { debian: debianServer, rhel: rhelServer }[platform.name];
