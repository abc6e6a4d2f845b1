// Prints the public surface of this build. CONTRIBUTING.md explains when to use it.
import { publicSurface } from './surface.js';

process.stdout.write(`${publicSurface().join('\n')}\n`);
