import { freemem } from 'node:os';
import type { Settings } from '../../adapters/postgres/settings/settings.js';

const MEGABYTE = 1_024 ** 2;

/** PostgreSQL's default. */
const LEAST = 128 * MEGABYTE;

/**
 * The buffers for a replay. A member on this host may have a quarter of the memory, and not have touched it yet. So the
 * available memory alone would promise too much.
 * @param size the bytes of the backup and of its WAL
 */
export function replayBuffers(size: number, total: number, available: number = freemem()): Settings {
  const bytes = Math.max(LEAST, Math.min(size, total / 8, available / 4));
  // Huge pages are reserved for the member, which could not restart without them.
  return { shared_buffers: `${Math.floor(bytes / MEGABYTE)}MB`, huge_pages: 'off' };
}
