// Prints the public surface of this build. docs/compatibility.md explains when to use it.
import { publicSurface } from './surface.js';

process.stdout.write(`${publicSurface().join('\n')}\n`);
