/** Calculates how long single clients wait, in the main stall and around it. Pure functions. Times are in ms. */
import type { ClientsView } from '../load/under-load.js';
import { longestGap, spread, type Spread, type Window } from './measure.js';

/** help.ts explains these figures. */
export interface Waits<Value = number> {
  readonly client_wait_ms: Value;
  readonly total_wait_ms: Value;
  readonly second_stall_ms: Value;
  readonly last_client_ms: Value;
}

/** A quicker write is ordinary work, and does not count towards the total wait. */
export const ordinaryWriteMs = 100;

/** @param eventTime when the command began, or the fault was injected */
export function waitsOf(view: ClientsView, eventTime: number): Waits {
  const { acks, failures } = view;
  const end = view.window.to;
  const clients = [...new Set([...acks, ...failures].map(({ client }) => client))];
  const waits = clients.map((client) => waitsOfClient(view, client).filter(({ to }) => to > eventTime));
  const firstBack = longestGap(acks, { from: eventTime, to: end }).to;
  const lastBack = Math.max(...waits.map((own) => own.find(({ to }) => to >= firstBack)?.to ?? end));
  const lengths = waits.map((own) => own.map(lengthOf));
  const totals = lengths.map((own) =>
    own.filter((ms) => ms > ordinaryWriteMs).reduce((sum, ms) => sum + ms, 0),
  );
  return {
    client_wait_ms: lengths.flat().reduce((longest, ms) => Math.max(longest, ms), 0),
    total_wait_ms: Math.max(...totals),
    second_stall_ms: lengthOf(longestGap(acks, { from: Math.min(lastBack, end), to: end })),
    last_client_ms: lastBack - firstBack,
  };
}

/** A wait ends only with an acknowledgement, so that a client which gets errors does not look fast. */
function waitsOfClient({ acks, failures, window }: ClientsView, client: number): Window[] {
  const attempts = [...acks, ...failures].filter((one) => one.client === client);
  const waits: Window[] = [];
  let from: number | undefined;
  for (const { kind, sent, done } of attempts.sort((one, other) => one.sent - other.sent)) {
    from ??= sent;
    if (kind === 'failure') continue;
    waits.push({ from, to: done });
    from = undefined;
  }
  return from === undefined ? waits : [...waits, { from, to: window.to }];
}

function lengthOf({ from, to }: Window): number {
  return to - from;
}

export function summariseWaits(runs: readonly { readonly waits: Waits }[]): Waits<Spread> {
  const of = (figure: keyof Waits): Spread => spread(runs.map(({ waits }) => waits[figure]));
  return {
    client_wait_ms: of('client_wait_ms'),
    total_wait_ms: of('total_wait_ms'),
    second_stall_ms: of('second_stall_ms'),
    last_client_ms: of('last_client_ms'),
  };
}

export function describeWaits(waits: Waits): string {
  const ms = (figure: keyof Waits): string => `${Math.round(waits[figure])} ms`;
  return (
    `longest wait ${ms('client_wait_ms')}; total wait ${ms('total_wait_ms')}; ` +
    `second stall ${ms('second_stall_ms')}; last client ${ms('last_client_ms')} after the first`
  );
}
