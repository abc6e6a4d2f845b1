import type { Socket } from 'node:net';
import { withLinkedSignal } from '../../util/time/deadline.js';

/** An action that Pacemaker requests, such as start or promote. The resource agent forwards it to pgcm. */
export interface AgentOrder {
  readonly action: string;
  /** The name of this node in Pacemaker. */
  readonly node: string;
  /** The name of the resource without its instance number: "pgsql:0" becomes "pgsql". */
  readonly resource: string;
  /** True for a Pacemaker probe: a one-off monitor action to find out whether PostgreSQL runs here. */
  readonly isProbe: boolean;
  /** How many nodes are configured to run this resource (Pacemaker's clone-max). */
  readonly instances: number;
  /** The parameters of the resource. */
  readonly parameters: Readonly<Record<string, string>>;
}

/** The exit status of the resource agent, and a text for the log of Pacemaker. */
export interface AgentAnswer {
  readonly status: number;
  readonly text?: string | undefined;
}

/** The maximum length of a request, in characters. The resource agent never sends more. */
const MAX_REQUEST_LENGTH = 100_000;

/**
 * Reads a request from the resource agent, and answers it. The first line of the request is the action. The agent's
 * environment variables follow, one NAME=VALUE per line. An empty line ends the request. The first line of the answer
 * is the exit status of the agent, and the second line is a text for the log of Pacemaker.
 *
 * If pgcm itself shuts down during an action, it must not report an error: Pacemaker fences the node if a stop action
 * fails. So pgcm sends no answer, and the agent retries. If pgcm stays down, the agent handles monitor, stop and demote
 * on its own.
 */
export function serveAgent(
  socket: Socket,
  take: (order: AgentOrder, signal: AbortSignal) => Promise<AgentAnswer>,
  ending: AbortSignal,
): void {
  const gone = new AbortController();
  let text = '';
  const read = (chunk: string): void => {
    text += chunk;
    if (text.length > MAX_REQUEST_LENGTH) socket.destroy();
    if (socket.destroyed || !text.endsWith('\n\n')) return;
    socket.off('data', read);
    const answer = withLinkedSignal(ending, gone.signal, (on) => take(parseOrder(text), on));
    void answer.then(({ status, text: said = '' }) => {
      if (ending.aborted) socket.destroy();
      else socket.end(`${status}\n${said.replaceAll(/[^\x20-\x7e]+/g, ' ')}\n`);
    });
  };
  socket.setEncoding('utf8').on('data', read);
  socket.on('error', () => undefined);
  // Pacemaker kills the agent if an action takes too long. The socket then closes, and pgcm aborts the action.
  socket.once('close', () => gone.abort());
}

const PARAMETER_PREFIX = 'OCF_RESKEY_';

export function parseOrder(text: string): AgentOrder {
  const [action = '', ...lines] = text.trimEnd().split('\n');
  const variables = new Map(lines.map((line) => [line.replace(/=.*/s, ''), line.replace(/^[^=]*=/, '')]));
  const ofPacemaker = (name: string): string => variables.get(`${PARAMETER_PREFIX}CRM_meta_${name}`) ?? '';
  const parameters = [...variables]
    .filter(([name]) => name.startsWith(PARAMETER_PREFIX) && !name.startsWith(`${PARAMETER_PREFIX}CRM_meta_`))
    .map(([name, value]) => [name.slice(PARAMETER_PREFIX.length), value] as const);
  return {
    action,
    node: ofPacemaker('on_node'),
    resource: (variables.get('OCF_RESOURCE_INSTANCE') ?? '').replace(/:\d+$/, ''),
    isProbe: action === 'monitor' && ofPacemaker('interval') === '0',
    instances: Number(ofPacemaker('clone_max')),
    parameters: Object.fromEntries(parameters),
  };
}
