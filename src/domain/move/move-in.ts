import { PgcmError } from '../errors.js';
import { EMPTY_SPEC, MEMBER_DEFAULTS, withMember, type Spec } from '../operations/spec.js';

/**
 * The rules of a move from another cluster manager, and back. Each host acts only on itself, and one record says how far
 * each has got. A host notes a manager before it starts it, and notes its end only when a reboot cannot bring it back.
 */

/**
 * Who may steer the PostgreSQL of a member. A member passes through these in order, and on the way back in reverse.
 * - `former`: the former manager runs.
 * - `between`: it is being stopped or started, and may or may not run.
 * - `nobody`: neither manager can start.
 * - `pgcm`: pgcm may run.
 */
export const steerers = ['former', 'between', 'nobody', 'pgcm'] as const;

export type Steerer = (typeof steerers)[number];

export interface MoveInMember {
  readonly name: string;
  readonly steerer: Steerer;
  /** Whether `pgcm move-in` has set this host up completely. */
  readonly isSetUp: boolean;
  readonly priority: number;
  readonly readers: boolean;
}

export interface MoveIn {
  readonly direction: 'in' | 'back';
  /** The system identifier of PostgreSQL. */
  readonly system: string;
  /** The primary at the last time that no manager could move it. */
  readonly primary: string;
  /** The paths and the port of PostgreSQL, in words. pgcm needs the same on every host. */
  readonly place: string;
  readonly syncStandbys: number;
  /** Whether `sync-mode=strict` still has to be set. */
  readonly needsStrict: boolean;
  readonly members: readonly MoveInMember[];
}

const refused = (text: string): PgcmError => new PgcmError('refused', text);

export const steererOf = ({ members }: MoveIn, name: string): Steerer | undefined =>
  members.find((one) => one.name === name)?.steerer;

const namesWith = ({ members }: MoveIn, ...wanted: readonly Steerer[]): readonly string[] =>
  members.filter(({ steerer }) => wanted.includes(steerer)).map(({ name }) => name);

const standbysWith = (move: MoveIn, ...wanted: readonly Steerer[]): readonly string[] =>
  namesWith(move, ...wanted).filter((name) => name !== move.primary);

export const withChanged = (move: MoveIn, name: string, change: Partial<MoveInMember>): MoveIn => ({
  ...move,
  members: move.members.map((one) => (one.name === name ? { ...one, ...change } : one)),
});

/** The hosts that must get further before this member may reach `to`. */
export function waitsFor(move: MoveIn, name: string, to: Steerer): readonly string[] {
  const { direction, primary } = move;
  const primaryUnless = (steerer: Steerer): readonly string[] =>
    steererOf(move, primary) === steerer ? [] : [primary];
  if (direction === 'in') {
    // The standbys go first. Without its leader, a manager that missed the pause would promote one of them.
    if (name === primary) return standbysWith(move, 'former', 'between');
    return to === 'pgcm' ? primaryUnless('pgcm') : [];
  }
  // Here too, the standbys go first. pgcm on a standby would replace a primary that restarts without pgcm.
  if (name === primary) return standbysWith(move, 'pgcm');
  return to === 'nobody' ? [] : primaryUnless('former');
}

/**
 * The record after a member has reached `to`. It stays as it is if the member is already further.
 * @throws PgcmError `refused` if that could let two managers steer, or if the move has changed its direction
 */
export function advanced(move: MoveIn, direction: MoveIn['direction'], name: string, to: Steerer): MoveIn {
  const now = steererOf(move, name);
  if (now === undefined) throw refused(`${name} was not a member of the cluster when the move began`);
  if (move.direction !== direction)
    throw refused('the way back has begun. To finish it, run on each database host: pgcm move-back');
  const distance = (steerers.indexOf(to) - steerers.indexOf(now)) * (direction === 'in' ? 1 : -1);
  if (distance <= 0) return move;
  if (distance > 1) throw refused(`${name} has skipped a step. Run this command again`);
  const others = waitsFor(move, name, to);
  if (others.length > 0)
    throw refused(`${name} must wait. First run pgcm move-${direction} on ${others.join(', ')}`);
  return withChanged(move, name, { steerer: to });
}

/**
 * The record at the beginning of the way back, and at each run while pgcm steers.
 * @param primary the primary according to pgcm, if pgcm has one
 * @param known the hosts that pgcm has admitted or lists. The others have left, and hold nobody up.
 */
export function turnedBack(move: MoveIn, primary: string | undefined, known: readonly string[]): MoveIn {
  const hasLeft = ({ name, steerer }: MoveInMember): boolean =>
    primary !== undefined && steerer === 'pgcm' && name !== primary && !known.includes(name);
  const members = move.members.filter((one) => !hasLeft(one));
  return { ...move, direction: 'back', primary: primary ?? move.primary, members };
}

/**
 * - `release`: stop the former manager for good.
 * - `found`: make the primary the first member of a native cluster.
 * - `join`: make this standby a member of it.
 * - `finish`: set what needs all members.
 */
export type StageIn = 'release' | 'found' | 'join' | 'finish';

/** All that is left to do on a host. A standby needs a second run, with a token, for `join` and what follows. */
export function stagesIn(move: MoveIn, name: string): readonly StageIn[] {
  const own = move.members.find((one) => one.name === name);
  if (own?.isSetUp === true) return ['finish'];
  const release = own?.steerer === 'nobody' || own?.steerer === 'pgcm' ? [] : (['release'] as const);
  return [...release, name === move.primary ? 'found' : 'join', 'finish'];
}

/**
 * - `release`: stop pgcm for good.
 * - `restore`: undo pgcm's changes.
 * - `return`: start the former manager.
 */
export type StageBack = 'release' | 'restore' | 'return';

/** What a host can do now on the way back. A standby needs a second run, after that of the primary. */
export function stagesBack(move: MoveIn, name: string): readonly StageBack[] {
  const own = steererOf(move, name);
  if (own === 'former' || own === 'between') return ['return'];
  const release =
    own === 'nobody' || (name === move.primary && waitsFor(move, name, 'nobody').length > 0)
      ? []
      : (['release'] as const);
  return waitsFor(move, name, 'between').length > 0 ? release : [...release, 'restore', 'return'];
}

/** The hosts on which the command must run next. Empty when the move, or the way back, is complete. */
export function nextHosts(move: MoveIn): readonly string[] {
  const { direction, primary, members } = move;
  const first = waitsFor(move, primary, 'nobody');
  if (first.length > 0) return first;
  const left = members
    .filter(({ steerer, isSetUp }) => (direction === 'in' ? !isSetUp : steerer !== 'former'))
    .map(({ name }) => name);
  return left.includes(primary) ? [primary] : left;
}

/** Whether the move keeps other jobs out. Two members are a cluster, and the missing host may be lost for good. */
export function isUnderWay(move: MoveIn): boolean {
  const isCluster = move.direction === 'in' && move.members.filter(({ isSetUp }) => isSetUp).length > 1;
  return nextHosts(move).length > 0 && !isCluster;
}

/** What a host does that follows the others back, but begins no way back itself. */
export function dutyOfFollower(move: MoveIn | undefined, name: string): 'wait' | 'go-back' | 'none' {
  if (move?.direction === 'in') return isUnderWay(move) ? 'wait' : 'none';
  // After its return, a host still deletes its note, and the last one ends the pause.
  const isBack = move === undefined || (steererOf(move, name) ?? 'former') === 'former';
  return isBack || nextHosts(move).includes(name) ? 'go-back' : 'wait';
}

/** The first spec of the cluster. Undefined if the defaults fit. Strict commits come later: they need a standby. */
export function firstSpec({ members, syncStandbys }: MoveIn): Spec | undefined {
  const special = members.filter(
    ({ priority, readers }) => priority !== MEMBER_DEFAULTS.priority || readers !== MEMBER_DEFAULTS.readers,
  );
  if (special.length === 0 && syncStandbys === 1) return undefined;
  return special.reduce<Spec>(
    (spec, { name, priority, readers }) => withMember(spec, name, { priority, readers }),
    { ...EMPTY_SPEC, revision: 1, syncStandbys: syncStandbys === 1 ? undefined : syncStandbys },
  );
}

/** The members whose tags differ from pgcm's defaults, in words. */
export function describeTags({ members }: MoveIn): readonly string[] {
  return members.flatMap(({ name, priority, readers }) => {
    const never = priority === 0 ? ' (never synchronous, and never promoted)' : '';
    const values = [
      ...(priority === MEMBER_DEFAULTS.priority ? [] : [`priority=${priority}${never}`]),
      ...(readers ? [] : ['readers=off']),
    ];
    return values.length === 0 ? [] : [`the tags of ${name} become ${values.join(' and ')}`];
  });
}

/** What the administrator has set with pgcm since the move, and what the former manager would drop. */
export function setSinceMove(spec: Spec | undefined): readonly string[] {
  if (spec === undefined) return [];
  const settings = new Set([spec, ...spec.members].flatMap((one) => Object.keys(one.settings)));
  return [
    ...(settings.size > 0 ? [`the settings of pgcm config (${[...settings].join(', ')})`] : []),
    ...(spec.hba.length > 0 ? ['the rules of pgcm config, so that their clients cannot log in'] : []),
    ...(spec.backup === undefined
      ? []
      : [
          'the backups and the WAL archive. To keep the old ones readable, save the output of: pgcm backup kit',
        ]),
  ];
}
