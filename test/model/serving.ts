import { hasLossyLink, isOpen, isShutOut, type Witness } from '../../src/domain/checks/serving.js';
import { decide, decisions, type Decision, type View } from '../../src/member/decide/decide.js';
import { explore, type Exploration, type Step } from './explorer.js';
import { uncoded } from '../../src/domain/problems/problem.js';

/**
 * The model of a primary that other hosts cannot reach (docs/developers/model.md). It checks when the role moves. The cluster
 * model shows that no move loses a commit, because there a standby may take a working primary for lost at any time.
 */
export const servingRules = {
  keep: 'the last entitled standby stays in the record until it is known whether the primary can serve',
  release: 'that standby is removed if the primary keeps its role',
  freeze: 'the record stays as it is while the primary offers its role',
  all: 'every other member must be shut out',
  open: 'the successor must admit a host that the primary shuts out',
  clients: 'a primary that a client can still log in to keeps its role',
  large: 'a login of a client proves nothing if all members lose large packets',
} as const;

export type ServingRule = keyof typeof servingRules;

const CLIENT = 'client';

export interface Serving {
  readonly members: readonly string[];
  /** The connections that cannot be opened, such as `B>A`. They never change. */
  readonly blocked: readonly string[];
  /** Whether the firewall also ends the connections that exist. */
  readonly endsStreams: boolean;
  /** The member whose link loses large packets. Its connections are blocked, but a small login passes. */
  readonly lossy?: string;
  readonly maintenance: boolean;
  readonly primary: string;
  readonly entitled: string | undefined;
  readonly streaming: readonly string[];
  /** The members that have reported whether they get in at this primary. */
  readonly answered: readonly string[];
  readonly givesUp: boolean;
  readonly moves: number;
}

type Has = (rule: ServingRule) => boolean;

const gets = ({ blocked }: Serving, from: string, to: string): boolean => !blocked.includes(`${from}>${to}`);

/** Every combination of blocked connections, with two members and with three. */
function initial(): readonly Serving[] {
  return [['A', 'B'], ['A', 'B', 'C']].flatMap((members) => {
    const links = [...members, CLIENT].flatMap((from) => members.filter((to) => to !== from).map((to) => `${from}>${to}`));
    const subsets = links.reduce<string[][]>((all, link) => all.flatMap((some) => [some, [...some, link]]), [[]]);
    const start = { members, primary: 'A', entitled: 'B', streaming: members.slice(1), answered: [], givesUp: false, moves: 0 };
    const lossyLinks = members.map((lossy) => ({ lossy, blocked: links.filter((link) => link.split('>').includes(lossy)) }));
    return [...subsets.map((blocked) => ({ blocked })), ...lossyLinks].flatMap((fault) =>
      [false, true].flatMap((endsStreams) => [false, true].map((maintenance) => ({ ...start, ...fault, endsStreams, maintenance }))),
    );
  }); // oxfmt-ignore
}

const BLOCKED = uncoded('blocked');

function cannotServe(state: Serving, has: Has): boolean {
  const { primary, entitled, answered } = state;
  if (entitled === undefined) return false;
  const witnesses = answered.map((name): Witness => ({
    name,
    refusal: gets(state, name, primary) ? undefined : BLOCKED,
    losesLargePackets: state.lossy === name || state.lossy === primary,
    reaches: gets(state, name, entitled) ? [entitled] : [],
  }));
  const hasNewLogin = gets(state, CLIENT, primary) || state.lossy === primary;
  return (
    isShutOut(has('all') ? witnesses : witnesses.filter(({ name }) => name === entitled)) &&
    (!has('open') || (isOpen(entitled, witnesses) ?? gets(state, primary, entitled))) &&
    (!has('clients') || !hasNewLogin || (has('large') && hasLossyLink(witnesses)))
  );
}

const asPrimary: View = {
  ...{ maintenance: false, record: 'good', local: 'primary', isConfirmed: true, isCutOff: false },
  ...{ primary: 'unknown', stream: 'fits', isPromotable: false, needsRestart: false },
  ...{ isClaimed: false, isRequested: false },
};

function steps(state: Serving, has: Has, table: readonly Decision[]): readonly Step<Serving>[] {
  const { members, primary, entitled, streaming, answered, endsStreams, maintenance, givesUp, moves } = state;
  const standbys = members.filter((name) => name !== primary);
  const isKnown = answered.length === standbys.length;
  const view = { ...asPrimary, maintenance, cannotServe: isKnown && cannotServe(state, has) };
  const isDue = decide(view, table).name === 'giving-up';
  const keeps = has('keep') && (!has('release') || !isKnown || isDue);
  const isGone = entitled === undefined || !streaming.includes(entitled);
  const mayChange = isGone && !(givesUp && has('freeze'));
  const changes: readonly (readonly [when: boolean, what: string, change: Partial<Serving>])[] = [
    ...standbys.flatMap((name) => [
      [endsStreams && streaming.includes(name) && !gets(state, name, primary), `the stream to ${name} ends`, { streaming: streaming.filter((one) => one !== name) }],
      [!streaming.includes(name) && gets(state, name, primary), `${name} streams`, { streaming: [...streaming, name].sort() }],
      [!answered.includes(name), `${name} reports whether it gets in`, { answered: [...answered, name].sort() }],
      [mayChange && streaming.includes(name), `${name} is entitled`, { entitled: name }],
    ] as const),
    [mayChange && streaming.length === 0 && !keeps, 'the last standby is removed', { entitled: undefined }],
    [givesUp !== isDue, `${primary} ${isDue ? 'offers' : 'keeps'} its role`, { givesUp: isDue }],
    [givesUp && entitled !== undefined, `${entitled ?? ''} is promoted`, { primary: entitled ?? '', entitled: undefined, streaming: [], answered: [], givesUp: false, moves: moves + 1 }],
  ]; // oxfmt-ignore
  return changes
    .filter(([when]) => when)
    .map(([, what, change]) => ({ what, next: { ...state, ...change }, reliable: true }));
}

function broken(state: Serving): string | undefined {
  const { members, primary, maintenance, moves } = state;
  if (moves === 0) return undefined;
  if (maintenance) return 'the role has moved in maintenance mode';
  if (moves > 1) return 'the role has moved twice';
  if (gets(state, CLIENT, 'A')) return 'the role has left a primary that served its clients';
  if (members.slice(1).some((name) => gets(state, name, 'A')))
    return 'the role has moved because of a fault of one standby';
  const isReached = members.some((name) => name !== primary && gets(state, name, primary));
  return isReached ? undefined : 'the role has moved to a member that no other member reaches';
}

/** Commits must not wait for ever. And if only the firewall or the link of A is wrong, clients must get another primary. */
function goal(state: Serving): boolean {
  const { members, blocked, maintenance, primary, entitled, streaming } = state;
  const isWalledIn = blocked.length === members.length && blocked.every((link) => link.endsWith('>A'));
  // Two members cannot tell whose link it is.
  const isLossy = state.lossy === 'A' && members.length > 2;
  if ((isWalledIn || isLossy) && !maintenance && primary === 'A') return false;
  return entitled === undefined || streaming.includes(entitled);
}

export function exploreServing(
  without?: ServingRule,
  table: readonly Decision[] = decisions,
): Exploration<Serving> {
  const next = (state: Serving) => steps(state, (rule) => rule !== without, table);
  const model = { initial: initial(), steps: next, key: (state: Serving) => JSON.stringify(state) };
  const liveness = { shouldRecover: () => true, goal, recovery: next };
  return explore(model, { broken, liveness }, { states: 1_000_000, depth: Infinity });
}
