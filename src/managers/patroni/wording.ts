import { findings } from '../../domain/problems/catalogue.js';
import type { ForeignText } from '../../domain/problems/problem.js';

type Refused = { readonly host: string; readonly status: number; readonly body: ForeignText };

const refuses = ({ host, status, body }: Refused, member: string, why: string): string =>
  `Patroni on ${member} refuses switchover requests from ${host}: ${why} (status ${status}: ${body.text})`;

// prettier-ignore
export const patroniFinding = findings({
  'no-access': {
    'patroni-wrong-login': (no: Refused, member) => [refuses(no, member, 'the user or the password is wrong'), `set patroni-user and patroni-password-file on ${no.host} to the values of restapi.authentication in patroni.yml`],
    'patroni-needs-certificate': (no: Refused, member) => [refuses(no, member, 'Patroni requires a client certificate'), `set patroni-tls-cert and patroni-tls-key on ${no.host}`],
    'patroni-address-refused': (no: Refused, member) => [refuses(no, member, 'the address of this host is not allowed'), `add the address of ${no.host} to restapi.allowlist in patroni.yml of every member, and reload Patroni`],
    'patroni-wrong-url': (no: Refused, member) => [refuses(no, member, 'the answer does not come from Patroni'), `check patroni-urls on ${no.host}`],
  },
  maintenance: { 'patroni-paused': () => ['Patroni is paused: it rejects scheduled switchovers, and will not promote a standby if a switchover fails half-way', 'run: patronictl resume'] },
  'scheduled-switchover': { 'patroni-switchover-scheduled': ({ to, at }: Record<'to' | 'at', string | undefined>) => [`Patroni already has a switchover to ${to ?? 'any member'} scheduled for ${at ?? 'an unknown time'}: a switchover with pgcm would delete the scheduled one`, 'wait until the scheduled switchover is done, or run: patronictl flush CLUSTER switchover'] },
  'pending-restart': { 'patroni-pending-restart': ({ isLeader }: { isLeader: boolean }, name) => [`${name} has new settings that need a restart: ${isLeader ? `they will take effect when the switchover restarts PostgreSQL on ${name}` : `as the new primary, ${name} would still run with the old settings`}`, `run: patronictl restart CLUSTER ${name}`] },
  'strict-mode': { 'patroni-strict-mode': () => ['synchronous_mode_strict is on: after the switchover, commits wait until a standby has connected to the new primary'] },
  nosync: { 'patroni-nosync': (_: undefined, name) => [`${name} has the tag nosync: ${name} never becomes a synchronous standby, so the primary cannot be moved to ${name}`] },
});
