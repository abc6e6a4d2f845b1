import type { Socket } from 'node:net';
import { parseAddress } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import type { StandbyData, Upstream } from '../../domain/server.js';
import { createFirstRecord } from './first-record.js';
import { AgentOrders } from './orders.js';
import { parameterConflicts, type AgentSettings } from './parameters.js';
import { Scores } from './scores.js';
import type { Director } from '../../member/director.js';
import type { MemberOptions } from '../../member/options.js';
import { untilAborted } from '../../util/time/deadline.js';

export interface OwnAgentConfig extends AgentSettings {
  readonly 'agent-socket': string;
}

export interface OwnAgentParts extends MemberOptions {
  /** @throws PgcmError if the member does not answer, or is not a standby */
  readonly askStandby: (member: Upstream, signal: AbortSignal) => Promise<StandbyData>;
  readonly listen: (
    address: string,
    onConnection: (socket: Socket) => void,
    signal: AbortSignal,
  ) => Promise<{ close(): void }>;
}

/**
 * Sets pgcm up for the resource agent ocf:pgcm:postgresql. Pacemaker decides when to start, stop or promote PostgreSQL.
 * pgcm performs these actions with the same code that it uses in a native cluster.
 * @throws PgcmError with the code `usage` if the option cluster-members does not list this member
 */
export function agentDirector(config: OwnAgentConfig, parts: OwnAgentParts): Director {
  const { self, record: store, log } = parts;
  const member = self.name;
  const addresses = new Map(config['cluster-members'].map((entry) => entry.split('=') as [string, string]));
  if (!addresses.has(member)) {
    const text =
      `cluster-members does not contain this node, ${member}. This option must list each member as NAME=ADDRESS, where NAME is the node name ` +
      'in Pacemaker. If Pacemaker has another name for this node (crm_node --name), set member-name to that name';
    throw new PgcmError('usage', text);
  }
  const ask = (name: string, signal: AbortSignal): Promise<StandbyData> =>
    parts.askStandby({ name, address: parseAddress(addresses.get(name) ?? ''), port: self.port }, signal);
  return new AgentOrders({
    member,
    log,
    scores: new Scores(log),
    listen: async (onConnection, signal) => {
      const listening = await parts.listen(`unix:${config['agent-socket']}`, onConnection, signal);
      await untilAborted(signal);
      listening.close();
    },
    parameterConflicts: (parameters) => parameterConflicts(config, parameters),
    createRecord: (instances, signal) =>
      createFirstRecord({ member, members: [...addresses.keys()], instances, ask, store }, signal),
  });
}
