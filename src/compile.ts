// Fills the compile cache, and lets every user read it. The package runs this when it is installed.
import { chmodSync, mkdirSync, readdirSync } from 'node:fs';
import { flushCompileCache, getCompileCacheDir } from 'node:module';
import { join } from 'node:path';
import { cacheFolder, useCompileCache } from './util/compile-cache.js';

/** To load one of these would run it. */
const PROGRAMS = ['main.js', 'compile.js', 'relay.js', 'web-collector.js'];

const program = import.meta.dirname;
process.umask(0o022);
mkdirSync(cacheFolder(program), { recursive: true });
useCompileCache(program);
const folder = getCompileCacheDir();
if (folder?.startsWith(cacheFolder(program)) === true) {
  for (const name of readdirSync(program))
    if (name.endsWith('.js') && !PROGRAMS.includes(name)) await import(join(program, name));
  flushCompileCache();
  for (const name of readdirSync(folder)) chmodSync(join(folder, name), 0o644);
}
