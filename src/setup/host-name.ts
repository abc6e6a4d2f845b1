import { hostname } from 'node:os';
import { z } from 'zod';
import { replaceDurably } from '../adapters/postgres/files.js';
import { statePath } from '../util/files/state-paths.js';
import { places } from './places.js';
import { asJson, readState } from '../util/files/state-reader.js';

const FILE = statePath(places.proxyState, 'host-name.json');

const stored = z.object({ member: z.string(), host: z.string() });

/**
 * The host name with which the proxy of a member has first registered. Under a new name it would count as another proxy,
 * on a host of no member, and the old one would be missed.
 */
export async function firstHostName(member: string, present = hostname(), file = FILE): Promise<string> {
  const known = await readState(file, 'host-name.json', asJson(stored)).catch(() => undefined);
  return known?.member === member ? known.host : present;
}

/** Like `firstHostName`, and stores the name. @param member the option member-name, which may be empty */
export async function keepHostName(member: string, present = hostname(), file = FILE): Promise<string> {
  // Application hosts may be copies of one image, which differ only in their names.
  if (member === '') return present;
  const host = await firstHostName(member, present, file);
  // A full disk, or a setup without this folder, must not keep the proxy from starting.
  await replaceDurably(file, `${JSON.stringify({ member, host })}\n`).catch(() => undefined);
  return host;
}
