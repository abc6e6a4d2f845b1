// Module hooks that put a planted bug into pgcm while Node.js loads it.
import type { InitializeHook, LoadHook } from 'node:module';
import { edited, type Edit } from '../torture/plants.js';

let edits: readonly Edit[] = [];

export const initialize: InitializeHook<readonly Edit[]> = (given) => {
  edits = given;
};

export const load: LoadHook = async (url, context, next) => {
  const loaded = await next(url, context);
  const own = edits.filter(({ file }) => url.endsWith(`/${file}`));
  if (own.length === 0) return loaded;
  return { ...loaded, source: own.reduce(edited, Buffer.from(loaded.source as Uint8Array).toString()) };
};
