import type { Finding } from '../../checks/finding.js';
import { THEN } from '../../operations/operation.js';
import { restartEffect, type HostReport } from '../../operations/upkeep.js';
import { problems } from '../catalogue.js';
import type { ForeignText, Problem } from '../problem.js';
import { listed, restartAdvice, sentences, STATUS, SWITCHOVER_EFFECT, whoLacks } from './phrases.js';
import type { Lacking, PendingSettings, Why } from './phrases.js';

type Losses = { losses: readonly Finding[] };
type LeftOut = { leftOut: readonly string[] };

/** How one member would restart. The problem is the effect of a standby's stop. */
export type RestartTurn = { name: string; how: 'alone' | 'in-place' | 'move' | Problem };
type Plan = Losses &
  LeftOut & { turns: readonly RestartTurn[]; lowers: boolean; hosts: readonly HostReport[] };

export const ALONE_EFFECT = 'Running statements fail, and new ones wait';

export const describeRestart = ({ name, old }: HostReport): string =>
  `${listed(old)} on ${name}. ${restartEffect(old)}`;

const lost = ({ losses }: Losses): string => losses.map(({ text }) => text).join('; ');

const inPlace = (primary: string, losses: Losses): string =>
  `${primary} in place, because ${lost(losses)}. Clients wait for some seconds, and a session that cannot be carried must reconnect once`;

const forced = ({ leftOut }: LeftOut): string | false =>
  leftOut.length > 0 && `Left out, because of --force: ${listed(leftOut)}`;

function describeTurn({ name, how }: RestartTurn, losses: Losses): string {
  if (how === 'move') return `move the primary away from ${name}, which restarts it. ${SWITCHOVER_EFFECT}`;
  if (how === 'in-place') return `restart ${inPlace(name, losses)}`;
  return how === 'alone' ? `restart ${name} in place. ${ALONE_EFFECT}` : `restart ${name}. ${how.text}`;
}

/** The results and the waits of `pgcm restart`. */
export const ofRestart = problems({
  'restart-lacks-stream': (_, members) => [
    `${members} does not stream from the primary. ${STATUS}. To leave the member out, add --force`,
  ],
  'restart-needless': (one: LeftOut) => [sentences('no member needs a restart', forced(one))],
  'restart-lacks-successor': (_, primary) => [
    `no standby can be promoted to replace ${primary}. ${STATUS}. To restart ${primary} in place, add --force. ${ALONE_EFFECT}`,
  ],
  'restart-would-break': ({ found }: { found: readonly { name: string; error: ForeignText }[] }) => [
    sentences(
      ...found.map(({ name, error }) => `${name} would not work after a restart: ${error.text}`),
      'Correct that, or add --force',
    ),
  ],
  'restart-would-shut-out': (
    { why, primary, isCurable }: Why & { primary: string; isCurable: boolean },
    standbys,
  ) => {
    const advice = isCurable
      ? 'To restart the primary first, run: pgcm restart'
      : `${STATUS}. To restart ${primary} first and in place, run: pgcm restart --force`;
    return [
      `after a restart, ${standbys} could not connect again to ${primary}: ${why.text}. ${advice}. ${ALONE_EFFECT}`,
    ];
  },
  'restart-planned': (plan: Plan) => {
    const lines = [
      ...plan.turns.map((turn) => describeTurn(turn, plan)),
      ...(plan.lowers ? ['restart the standbys once the primary has the lower limits'] : []),
      ...plan.hosts.map((host) => `restart ${describeRestart(host)}`),
    ];
    return [sentences(`pgcm would ${lines.join(THEN)}`, forced(plan))];
  },
  'restart-complete': (
    one: PendingSettings & { down: readonly string[]; lacking: Lacking | undefined },
    primary,
  ) => [
    sentences(
      `the restart is complete, and ${primary} is the primary`,
      one.down.length > 0 && `But ${listed(one.down)} does not stream from it`,
      one.lacking && whoLacks(one.lacking, 'the change'),
      restartAdvice(one),
    ),
  ],
  'restarted-unfit': ({ why }: Why, member) => [
    `${member} runs again, but could not be promoted: ${why.text}. pgcm restarts no other member. If the cure needs a restart, run: pgcm restart ${member}`,
  ],
  'restarted-does-not-start': ({ why }: Why, member) => [
    `${member} does not start: ${why.text}. pgcm restarts no other member, and keeps trying this one`,
  ],
  'restart-undone': ({ why, changes }: Why & { changes: string }, member) => [
    `${member} does not start: ${why.text}. pgcm has restored the last working settings (${changes}), and starts it with them`,
  ],
  'services-not-restarted': ({ why }: Why) => [why.text],

  'restarting-in-place': (losses: Losses, primary) => [`restarting ${inPlace(primary, losses)}`],
  'restart-not-paused': ({ why }: Why, primary) => [
    `${primary} was not restarted, because the clients could not be paused: ${why.text}. Then run: pgcm restart ${primary}`,
  ],
  'restart-not-resumed': ({ why }: Why, primary) => [
    `${primary} has restarted, but the pause has not ended in order: ${why.text}. ${STATUS}`,
  ],
  'restart-led-to-promotion': (one: Losses & { why: Problem | undefined; promoted: string }, member) => [
    `${member} failed during its restart${one.why ? ` (${one.why.text})` : ''}, and ${one.promoted} was promoted. That loses as much as a switchover: ${lost(one)}. See: pgcm history`,
  ],

  'until-back': ({ primary }: { primary: string }, member) => [
    `${member} is back, and streams from ${primary}`,
  ],
  'until-streaming-again': (_, member) => [`${member} streams again`],
  'until-writable-again': (_, member) => [`${member} accepts writes again`],
  'until-checkpoint': (_, member) => [`${member} has made a checkpoint`],
  'until-services-restarted': (_, host) => [`${host} has restarted its services`],
});
