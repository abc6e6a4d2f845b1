import { valueOf, type Facts } from '../observe.js';
import { notice, type Finding } from '../../domain/checks/finding.js';

/** Only a notice: the other machine does nothing, and other findings say if the member itself is missing. */
export function twinFindings({ twins }: Facts): readonly Finding[] {
  return ((twins && valueOf(twins)) ?? []).map(({ name, address, found }) =>
    notice(
      'second-machine',
      name,
      `the machine at ${found.join(', ') || 'another address'} has the identity of this member, which belongs to ${address}. pgcm does nothing on that machine`,
      'if it is a copy, switch it off. If the member has moved there, see "A machine was copied" in docs/troubleshooting.md',
    ),
  );
}
