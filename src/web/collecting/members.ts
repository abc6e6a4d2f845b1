import { answersAsPrimary, describeLag, type MemberStatus } from '../../checks/members.js';
import type { ClusterStatus } from '../../checks/status.js';
import { memberIn } from '../../domain/operations/spec.js';
import type { Level, MemberView } from '../view.js';
import type { Live } from './live.js';
import { isDueToPlannedWork } from '../../domain/checks/verdict.js';

export function membersView(status: ClusterStatus, { coordination, topology }: Live): readonly MemberView[] {
  // The checks wait while a failover runs, so only the watch knows of the loss.
  const lost =
    topology?.primary.state === 'lost' && status.lock !== undefined ? topology.primary.name : undefined;
  return status.members.map((member) => {
    const { name, address, timeline } = member;
    const { zone, maintenance } = memberIn(coordination?.spec, name);
    const isLost = member.role === 'primary' && (name === lost || !answersAsPrimary(member));
    const role = member.online === false ? 'offline' : isLost ? 'unknown' : member.role;
    const link = role === 'standby' ? linkOf(member) : role === 'unknown' ? 'unknown' : 'none';
    const { text: doing = '', isRepaired = false } = status.doing.find((one) => one.member === name) ?? {};
    const isBusy =
      isRepaired && status.findings.some((one) => one.subject === name && isDueToPlannedWork(one));
    const level = isLost ? 'problem' : isBusy ? 'busy' : levelOf(role, link, member.api !== '');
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
      doing: level === 'well' || isLost ? '' : doing,
    };
  });
}

function linkOf({ streaming, syncState }: MemberStatus): MemberView['link'] {
  if (streaming === false) return 'none';
  if (syncState === 'unknown') return 'unknown';
  return syncState === 'sync' || syncState === 'quorum' ? 'sync' : 'async';
}

function levelOf(role: MemberView['role'], link: MemberView['link'], answers: boolean): Level {
  if (role !== 'primary' && link === 'none') return 'problem';
  return answers && link !== 'unknown' ? 'well' : 'unknown';
}
