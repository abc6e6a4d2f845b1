import { isDeepStrictEqual } from 'node:util';
import type { Address } from '../../domain/address.js';
import {
  describeClient,
  type ClientWay,
  type Failure,
  type ProxyTrials,
  type Trial,
} from '../../domain/checks/rehearsal.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { Evidence } from '../../util/net/evidence.js';

export interface TrialTarget {
  readonly name: string;
  readonly address: Address;
  readonly isPrimary: boolean;
}

interface KnownClient {
  /** Whether a primary has admitted this client. If not, a refusal is what the administrator wants. */
  readonly isWanted: boolean;
  readonly refusals: readonly Failure[];
}

/** Each login adds a line to the primary's log. So while all is well, only every third regular round makes one there. */
const PRIMARY_LOGIN_LASTS: Milliseconds = 22_000;

type Fault = Pick<Failure, 'why' | 'cause'>;

const faultIn = ({ why, cause }: Fault): Fault => ({ why, cause });

const keyOf = ({ port, client }: ClientWay): string => JSON.stringify([port, client]);

/** A way without a client only tries the connection, as every client on that port does. */
const includes = (one: ClientWay, other: ClientWay): boolean =>
  one.client !== undefined &&
  other.client === undefined &&
  one.port === other.port &&
  isDeepStrictEqual(one.tls, other.tls);

/** A refusal of a closed login says nothing about a member, and thousands of dropped roles would delay the real trials. */
function openWays(ways: readonly ClientWay[]): readonly ClientWay[] {
  const open = ways.filter(({ whyClosed }) => whyClosed === undefined);
  const ports = new Set(open.map(({ port }) => port));
  const others = new Map(ways.map((way) => [way.port, way]));
  return [
    ...open,
    ...[...others.values()].flatMap(({ port, tls }) => (ports.has(port) ? [] : { port, tls })),
  ];
}

/** Takes from both lists in turn, so that neither can starve the other. */
const inTurn = <T>(one: readonly T[], other: readonly T[]): readonly T[] => [
  ...one.flatMap((item, at) => [item, ...other.slice(at, at + 1)]),
  ...other.slice(one.length),
];

/**
 * Tries the members as the clients of this proxy would, a few clients in each round, and remembers the results. A role is
 * known only after a client has used it. A closed role or database shows only while its pool has connections.
 */
export class ClientTrials {
  readonly #trials: Pick<ProxyTrials, 'knock' | 'login'>;
  readonly #evidence = new Evidence();
  /** The way that was tried longest ago comes first. */
  readonly #known = new Map<string, KnownClient>();
  /** The last round in which every login has passed, that at the primary included. */
  #passed: { readonly primary: Address | undefined; readonly at: Milliseconds } | undefined;

  constructor(trials: Pick<ProxyTrials, 'knock' | 'login'>) {
    this.#trials = trials;
  }

  /** @param most how many of the ways to try @param isRegular false if a switchover has asked */
  async run(
    targets: readonly TrialTarget[],
    ways: readonly ClientWay[],
    most: number,
    signal: AbortSignal,
    isRegular = false,
  ): Promise<readonly Failure[]> {
    this.#evidence.keep((key) => targets.some(({ address }) => key.startsWith(`${address} `)));
    const due = this.#due(ways).slice(0, most);
    const primary = targets.find(({ isPrimary }) => isPrimary)?.address;
    const { primary: last, at = -Infinity } = this.#passed ?? {};
    const spares = isRegular && last === primary && monotonic() - at < PRIMARY_LOGIN_LASTS;
    const results = await Promise.all(
      targets.map((target) => this.#tryMember(target, due, !(spares && target.isPrimary), signal)),
    );
    if (results.some(({ failure }) => failure !== undefined)) {
      this.#passed = undefined;
      // A failure that the primary shares does not count against a standby.
      if (spares) return this.run(targets, ways, most, signal);
    } else if (!spares) this.#passed = { primary, at: monotonic() };
    for (const [at, way] of due.entries())
      this.#judge(way, targets, results.map(({ knocks }) => knocks[at])); // oxfmt-ignore
    const failures = results.flatMap(({ failure }) => failure ?? []);
    const refusals = [...this.#known.keys()].sort().flatMap((key) => this.#known.get(key)?.refusals ?? []);
    const isOpen = ({ member }: Failure): boolean =>
      targets.some(({ name }) => name === member) && !failures.some((one) => one.member === member);
    return [...failures, ...refusals.filter(isOpen)];
  }

  /** Tries one member once, and remembers nothing. Only `run` can tell what a refusal means. */
  async allPass(
    address: Address,
    ways: readonly ClientWay[],
    most: number,
    signal: AbortSignal,
  ): Promise<boolean> {
    const trials = this.#trials;
    for (const way of this.#due(ways).slice(0, most))
      if ((await trials.knock(address, way, signal)).kind !== 'passed') return false;
    return trials.login === undefined || (await trials.login(address, signal)).kind === 'passed';
  }

  #due(ways: readonly ClientWay[]): readonly ClientWay[] {
    const all = new Map(openWays(ways).map((way) => [keyOf(way), way]));
    for (const key of this.#known.keys()) if (!all.has(key)) this.#known.delete(key);
    const wanted = [...this.#known].filter(([key, { isWanted }]) => isWanted || all.get(key)?.isServed);
    const fresh = [...all.keys()].filter((key) => !this.#known.has(key));
    const isServed = (key: string): boolean => all.get(key)?.isServed === true;
    const known = wanted.map(([key]) => key);
    const served = inTurn(fresh.filter(isServed), known.filter(isServed));
    const keys = new Set([
      ...wanted.flatMap(([key, { refusals }]) => (refusals.length > 0 ? key : [])).slice(0, 1),
      ...inTurn(
        served,
        [...fresh, ...known].filter((key) => !isServed(key)),
      ),
    ]);
    const open = [...keys].flatMap((key) => all.get(key) ?? []);
    const due = open.filter((way) => way.client !== undefined || !open.some((other) => includes(other, way)));
    // PostgreSQL logs each refusal, so an unwanted client is not imitated again. The connection is still tried.
    return due.length > 0 ? due : ways.slice(0, 1).map(({ port, tls }) => ({ port, tls }));
  }

  async #tryMember(
    { name: member, address }: TrialTarget,
    ways: readonly ClientWay[],
    logsIn: boolean,
    signal: AbortSignal,
  ): Promise<{ readonly knocks: readonly Trial[]; readonly failure?: Failure | undefined }> {
    const trials = this.#trials;
    const knocks: Trial[] = [];
    const whyFails = async (key: string, attempt: () => Promise<Trial>): Promise<Fault | undefined> => {
      const trial = await this.#evidence.of(`${address} ${key}`, attempt, monotonic(), signal);
      return trial.kind === 'failed' ? faultIn(trial) : undefined;
    };
    for (const [at, way] of ways.entries()) {
      const why = await whyFails(
        `${way.port}`,
        async () => (knocks[at] = await trials.knock(address, way, signal)),
      );
      if (why !== undefined) return { knocks, failure: { part: 'clients', member, about: '', ...why } };
      if (knocks[at]?.kind === 'busy') break;
    }
    const login = logsIn ? trials.login : undefined;
    const why = login && (await whyFails('login', () => login(address, signal)));
    return { knocks, failure: why && { part: 'clients', member, about: 'probe-user', ...why } };
  }

  /** @param knocks one for each target */
  #judge(way: ClientWay, targets: readonly TrialTarget[], knocks: readonly (Trial | undefined)[]): void {
    const key = keyOf(way);
    const before = this.#known.get(key);
    const atPrimary = knocks[targets.findIndex(({ isPrimary }) => isPrimary)];
    const isAdmitted = atPrimary?.kind === 'passed';
    if (before === undefined && !isAdmitted && atPrimary?.kind !== 'refused') return;
    const isWanted =
      isAdmitted || (before?.isWanted === true && !knocks.every((one) => one?.kind === 'refused'));
    const about = describeClient(way.client ?? { user: '', database: '' });
    const refusals = targets.flatMap(({ name: member }, at): readonly Failure[] => {
      const knock = knocks[at];
      if (knock?.kind === 'refused') return [{ part: 'clients', member, about, ...faultIn(knock) }];
      if (knock?.kind !== 'passed') return before?.refusals.filter((one) => one.member === member) ?? [];
      // PgBouncer may have only the secret for the primary's method.
      if (!isAdmitted || knock.method === undefined || knock.method === atPrimary.method) return [];
      const why = `pg_hba.conf asks for ${knock.method} here, and for ${atPrimary.method ?? 'nothing'} on the primary`;
      return [{ part: 'clients', member, about, why }];
    });
    this.#known.delete(key);
    this.#known.set(key, { isWanted, refusals: isWanted ? refusals : [] });
  }
}
