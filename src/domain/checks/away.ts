import type { Problem } from '../problems/problem.js';
import type { Finding } from './finding.js';

/** For a finding whose text names its hosts, as that of every obstacle does: 0.6.0 gets only the text. */
export const withoutSubject = (found: Finding): Finding => ({ ...found, subject: '' });

/** The text of such a finding, for one that already has the member as its subject. */
export const aboutThisMember = ({ text }: Problem, member: string): string =>
  text.startsWith(`${member} `) ? `this member${text.slice(member.length)}` : text;

/** How a cluster manager says that it runs no PostgreSQL on a member, and does not need that member to move the primary. */
export const awayAmong = (obstacles: readonly Finding[], member: string): Finding | undefined =>
  obstacles.find(({ kind, hosts }) => kind === 'standby-down' && hosts.includes(member));
