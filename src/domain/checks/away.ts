import type { Finding } from './finding.js';

/** For a finding whose text names its hosts, as that of every obstacle does: 0.6.0 gets only the text. */
export const withoutSubject = (found: Finding): Finding => ({ ...found, subject: '' });

/** How a cluster manager says that it runs no PostgreSQL on a member, and does not need that member to move the primary. */
export const awayAmong = (obstacles: readonly Finding[], member: string): Finding | undefined =>
  obstacles.find(({ kind, hosts }) => kind === 'standby-down' && hosts.includes(member));
