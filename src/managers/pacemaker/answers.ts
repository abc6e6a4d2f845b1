import type { Entitlement } from '../../domain/replication/entitlement.js';
import type { LocalView } from '../../member/observe/local-view.js';
import type { AgentAnswer } from './agent-socket.js';
import { isDown } from './decisions.js';

/** The exit statuses of resource agents. */
export const OCF = {
  success: 0,
  error: 1,
  unimplemented: 3,
  notRunning: 7,
  primary: 8,
  failedPrimary: 9,
} as const;

export interface Report extends LocalView {
  /** If PostgreSQL is not in the state that Pacemaker has requested, this text gives the reason. */
  readonly problem: string | undefined;
}

/**
 * The answer to Pacemaker's `monitor` action, which asks for the state of PostgreSQL.
 * @param comesBack true if pgcm will restart PostgreSQL without involving Pacemaker. Pacemaker then has nothing to do,
 * so the answer is "running" even while PostgreSQL is stopped. But if `problem` is set, the answer for a stopped
 * PostgreSQL is "failed".
 */
export function answerOf(
  { state, timeline, problem }: Report,
  member: string,
  comesBack: boolean,
  record: Entitlement | undefined,
): AgentAnswer {
  if (isDown(state)) {
    if (!comesBack) return { status: OCF.notRunning };
    return problem === undefined ? { status: OCF.success } : { status: OCF.error, text: problem };
  }
  if (state === 'remains') {
    const text = 'the postmaster is gone, but other processes of PostgreSQL still run';
    return { status: OCF.error, text };
  }
  if (state === 'stopping' && !comesBack) return { status: OCF.error, text: 'PostgreSQL is shutting down' };
  if (state !== 'primary') return { status: OCF.success };
  if (record === undefined) return { status: OCF.primary };
  if (record.primary === member && record.timeline === timeline) return { status: OCF.primary };
  const text =
    `PostgreSQL accepts writes on timeline ${timeline}, but the entitlement record names ${record.primary} ` +
    `on timeline ${record.timeline}`;
  return { status: OCF.failedPrimary, text };
}
