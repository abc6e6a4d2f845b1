import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import { parseConstraints, type LocationConstraint } from './constraints.js';
import type { PacemakerTools } from './tools.js';

/** pgcm moves the primary with a location constraint. The constraint's id is this prefix plus the switchover's id. */
const PREFIX = 'pgcm-move-';

/**
 * If nobody removes the constraint, it expires after this time. The lifetime is long to allow for clock skew: pgcm
 * calculates the expiry date on this host, but Pacemaker may check that date on another host.
 */
const LIFETIME: Milliseconds = 10 * 60_000;

/**
 * How long pgcm waits for a deleted constraint to disappear on this node. Pacemaker takes a moment to replicate the
 * deletion.
 */
const GONE_WITHIN: Milliseconds = 1_000;
const CHECK_INTERVAL: Milliseconds = 50;

export type MoveTools = Pick<PacemakerTools, 'addConstraint' | 'constraints' | 'change'>;

/**
 * Moves the primary with a location constraint, like `crm_resource --move --promoted` does. The id of the constraint
 * contains the id of the switchover. So each switchover removes only its own constraint, never one that an
 * administrator created.
 */
export class Moves {
  readonly #tools: MoveTools;
  readonly #resource: string;

  /** @param resource the id of the promotable clone. The caller has checked that it is a valid id. */
  constructor(tools: MoveTools, resource: string) {
    this.#tools = tools;
    this.#resource = resource;
  }

  async ask(member: string, switchover: string, signal: AbortSignal): Promise<void> {
    const xml = moveXml(this.#resource, member, switchover, new Date(Date.now() + LIFETIME));
    if ((await this.#tools.addConstraint(xml, signal)) === 'added') return;
    // The constraint exists already. Perhaps an earlier attempt to add it succeeded, but the response was lost.
    const [there] = (await this.constraints(signal)).filter((c) => c.id === PREFIX + switchover);
    const to = there?.preferences[0]?.node;
    if (to === member) return;
    throw new PgcmError(
      'conflict',
      `cannot move the primary to ${member}: Pacemaker already has the constraint ${PREFIX}${switchover} for ${to ?? 'no node'}. Run pgcm cleanup, and try again`,
    );
  }

  /**
   * Removes the constraint of this switchover. If `switchover` is undefined, removes every constraint that pgcm
   * created, including expired ones.
   */
  async cancel(switchover: string | undefined, signal: AbortSignal): Promise<readonly string[]> {
    if (switchover !== undefined) requireId(switchover);
    const asked = (ids: readonly string[]): readonly string[] =>
      ids.filter((id) => switchover === undefined || id === switchover);
    const found = asked(await this.list(signal));
    for (const id of found) {
      const xml = `<rsc_location id="${PREFIX}${id}"/>`;
      await this.#tools.change('cibadmin', ['--delete', '--xml-text', xml], signal);
    }
    if (found.length > 0) await this.#verifyGone(found, signal);
    return found;
  }

  /**
   * Waits until the deleted constraints are gone. New constraints are ignored, because they belong to other
   * switchovers.
   */
  async #verifyGone(ids: readonly string[], signal: AbortSignal): Promise<void> {
    const end = monotonic() + GONE_WITHIN;
    for (;;) {
      const left = (await this.list(signal)).filter((id) => ids.includes(id));
      if (left.length === 0) return;
      if (monotonic() >= end) {
        throw new PgcmError(
          'conflict',
          `cibadmin deleted a constraint, but Pacemaker still shows ${left.map((id) => PREFIX + id).join(', ')}. ` +
            'Either the constraint was created again, or this node has no connection to the other nodes. To check the ' +
            'connections, run: crm_mon -1',
          { retryable: true },
        );
      }
      // If the signal is aborted, sleep() just returns. The next call of list() then throws, which ends the loop.
      await sleep(CHECK_INTERVAL, signal);
    }
  }

  /** The ids of all switchovers that still have a constraint, expired or not. */
  async list(signal: AbortSignal): Promise<readonly string[]> {
    return movesAmong(await this.constraints(signal));
  }

  async constraints(signal: AbortSignal): Promise<readonly LocationConstraint[]> {
    const xml = await this.#tools.constraints(signal);
    return xml === undefined ? [] : parseConstraints(xml);
  }
}

export function movesAmong(constraints: readonly LocationConstraint[]): readonly string[] {
  return constraints.flatMap(({ id }) => switchoverOf(id) ?? []);
}

/** The id of the switchover that created a constraint, or undefined if pgcm did not create it. */
export function switchoverOf(constraint: string): string | undefined {
  if (!constraint.startsWith(PREFIX)) return undefined;
  const id = constraint.slice(PREFIX.length);
  return isId(id) ? id : undefined;
}

/** The constraint as XML. Each XML element needs its own id. */
export function moveXml(resource: string, member: string, switchover: string, end: Date): string {
  requireId(switchover);
  if (!/^[A-Za-z0-9](?:[A-Za-z0-9._-]{0,253})$/.test(member)) {
    throw new PgcmError('invalid-answer', `${quote(member)} is not the name of a node`);
  }
  const id = PREFIX + switchover;
  const until = `${end.toISOString().slice(0, 19).replace('T', ' ')}Z`;
  return [
    `<rsc_location id="${id}" rsc="${resource}" role="Promoted">`,
    `<rule id="${id}-rule" score="INFINITY" boolean-op="and">`,
    `<expression id="${id}-node" attribute="#uname" operation="eq" value="${member}" type="string"/>`,
    `<date_expression id="${id}-end" operation="lt" end="${until}"/>`,
    `</rule></rsc_location>`,
  ].join('');
}

/**
 * Validates a switchover id. This prevents XML injection: the id comes from a client of the failover API, and pgcm puts
 * it into XML without escaping.
 */
function isId(text: string): boolean {
  return /^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$/.test(text);
}

function requireId(switchover: string): void {
  if (isId(switchover)) return;
  throw new PgcmError(
    'usage',
    `${quote(switchover)} is not a valid id for a switchover: use up to 64 letters, digits, "-", "_" and "."`,
  );
}
