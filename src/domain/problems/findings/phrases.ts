import type { Finding } from '../../checks/finding.js';

/** What the sections in this directory share. */

export type Names = readonly string[];

export const RELOAD = 'SELECT pg_reload_conf()';
export const RESTART_PENDING = 'run: pgcm restart --pending';

export const some = (names: Names, most = 10, beforeRest = ' and'): string =>
  names.slice(0, most).join(', ') + (names.length > most ? `${beforeRest} ${names.length - most} more` : '');

export const ofProxy = (found: Finding): Finding => ({ ...found, subject: `proxy ${found.subject}` });

/** For a finding whose text names its hosts, so that they are not shown twice. */
export const unprefixed = (found: Finding): Finding => ({ ...found, subject: '' });

export const counted = (count: number): string => String(count).replace(/\B(?=(\d{3})+$)/g, ',');
