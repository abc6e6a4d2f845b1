import { answersAsPrimary, describeLag, type MemberStatus } from '../../checks/members.js';
import type { ClusterStatus } from '../../checks/status.js';
import { memberIn } from '../../domain/operations/spec.js';
import type { MemberView } from '../view.js';
import type { Live } from './live.js';

export function membersView(status: ClusterStatus, { coordination }: Live): readonly MemberView[] {
  return status.members.map((member) => {
    const { name, address, timeline } = member;
    const { zone, maintenance } = memberIn(coordination?.spec, name);
    const isLost = member.role === 'primary' && !answersAsPrimary(member);
    const role = member.online === false ? 'offline' : isLost ? 'unknown' : member.role;
    const link = role === 'standby' ? linkOf(member) : role === 'unknown' ? 'unknown' : 'none';
    const doing = status.doing.find((one) => one.member === name);
    const level = status.verdict.members.get(name) ?? 'unknown';
    return {
      name,
      address,
      zone,
      role,
      level,
      link,
      timeline,
      maintenance,
      lag: describeLag(member),
      mayBePromoted: role === 'standby' && (status.entitled?.includes(name) ?? false),
      doing: level === 'well' || isLost || doing?.isIdle === true ? '' : (doing?.text ?? ''),
    };
  });
}

function linkOf({ streaming, syncState }: MemberStatus): MemberView['link'] {
  if (streaming === false) return 'none';
  if (syncState === 'unknown') return 'unknown';
  return syncState === 'sync' || syncState === 'quorum' ? 'sync' : 'async';
}
