import { withArchiveSettings, type BackupPolicy, type Restored } from '../backup/backup.js';
import type { Milliseconds } from '../time.js';
import type { Upgraded } from './upgrade-state.js';

/** Settings of PostgreSQL, by their names in lower case. */
export type Values = Readonly<Record<string, string>>;

export interface MemberSpec {
  readonly name: string;
  /** These override the settings of the cluster. */
  readonly settings: Values;
  /** A standby with a higher priority becomes synchronous first. With 0, it is never promoted. */
  readonly priority: number;
  /** Empty if unknown. */
  readonly zone: string;
  readonly readers: boolean;
  /** pgcm leaves this member alone. */
  readonly maintenance: boolean;
  /** The member may be promoted although it differs from this sort order. For a later one, this does not count. */
  readonly mayDifferFrom?: string | undefined;
}

/** The settings for all members, and those for single ones. */
export interface SettingsPart {
  readonly settings: Values;
  readonly members: readonly Pick<MemberSpec, 'name' | 'settings'>[];
}

/** The state of the cluster that the administrator wants. Only an operation changes it. */
export interface Spec extends SettingsPart {
  readonly revision: number;
  /** Rules that come before those in each member's own pg_hba.conf. */
  readonly hba: readonly string[];
  /** These three override the options with the same names. */
  readonly syncMode: 'async' | 'strict' | undefined;
  readonly syncStandbys: number | undefined;
  readonly silenceTimeout?: Milliseconds | undefined;
  /** By the names in spec-pools.ts. They override each host's template for PgBouncer. */
  readonly pools?: Values | undefined;
  readonly members: readonly MemberSpec[];
  /** The last settings with which no member needed a restart. */
  readonly working: SettingsPart | undefined;
  readonly backup?: BackupPolicy | undefined;
  readonly restored?: Restored | undefined;
  readonly upgraded?: Upgraded | undefined;
}

export const EMPTY_SPEC: Spec = {
  revision: 0,
  settings: {},
  hba: [],
  members: [],
  syncMode: undefined,
  syncStandbys: undefined,
  working: undefined,
};

export const MAX_PRIORITY = 100;

export const MEMBER_DEFAULTS: Omit<MemberSpec, 'name'> = {
  settings: {},
  priority: 50,
  zone: '',
  readers: true,
  maintenance: false,
};

export function memberIn(spec: Spec | undefined, name: string): MemberSpec {
  return spec?.members.find((one) => one.name === name) ?? { name, ...MEMBER_DEFAULTS };
}

export function withMember(spec: Spec, name: string, change: Partial<Omit<MemberSpec, 'name'>>): Spec {
  const members = [
    ...spec.members.filter((one) => one.name !== name),
    { ...memberIn(spec, name), ...change },
  ];
  return { ...spec, members: members.sort((a, b) => (a.name < b.name ? -1 : 1)) };
}

export function without(values: Values, names: readonly string[]): Values {
  return Object.fromEntries(Object.entries(values).filter(([name]) => !names.includes(name)));
}

export function settingsPartOf({ settings, members }: Spec): SettingsPart {
  return { settings, members: members.map(({ name, settings: own }) => ({ name, settings: own })) };
}

/** Gives these settings the values that they have in `working`. */
export function withWorking(spec: Spec, names: readonly string[]): Spec {
  const { working } = spec;
  if (working === undefined) return spec;
  const restore = (now: Values, before: Values = {}): Values => ({
    ...without(now, names),
    ...Object.fromEntries(Object.entries(before).filter(([name]) => names.includes(name))),
  });
  const members = spec.members.map((member) => ({
    ...member,
    settings: restore(member.settings, working.members.find(({ name }) => name === member.name)?.settings),
  }));
  return { ...spec, settings: restore(spec.settings, working.settings), members };
}

export function isPromotable(spec: Spec | undefined, name: string): boolean {
  const { priority, maintenance } = memberIn(spec, name);
  return priority > 0 && !maintenance && spec?.upgraded?.reserve !== name;
}

/** A copy at another site has priority 0. pgcm does not measure distances, so it keeps clients from waiting for any such member. */
export function mayBeDistant(spec: Spec | undefined, name: string): boolean {
  return memberIn(spec, name).priority === 0;
}

/**
 * Orders the standbys for the choice of the synchronous ones. The lowest rank comes first.
 * @param spared a member that is about to be stopped
 * @returns undefined if the member must not be chosen
 */
export function rankOf(
  spec: Spec | undefined,
  name: string,
  primary: string,
  spared: string,
): number | undefined {
  if (!isPromotable(spec, name)) return undefined;
  const { zone, priority } = memberIn(spec, name);
  const isBeside = zone !== '' && zone === memberIn(spec, primary).zone;
  return ((name === spared ? 2 : 0) + (isBeside ? 1 : 0)) * (MAX_PRIORITY + 1) - priority;
}

/** What the spec says about the synchronous standbys. Undefined leaves the choice to this host's options. */
export interface SyncPolicy {
  readonly strict: boolean | undefined;
  readonly wanted: number | undefined;
  readonly rank: (member: string) => number | undefined;
}

/** What the spec wants in the files of one member. */
export interface Configuration {
  /** The revision of the last stored spec, even while the member tries a proposal. */
  readonly revision: number;
  readonly settings: Values;
  readonly hba: readonly string[];
}

export function configurationOf(spec: Spec, member: string, revision = spec.revision): Configuration {
  const settings = withArchiveSettings({ ...spec.settings, ...memberIn(spec, member).settings }, spec.backup);
  return { revision, settings, hba: spec.hba };
}

/** What a restart of a member would change. */
export interface RestartFacts {
  /** The settings whose new value needs a restart, except those in `lowered`. */
  readonly pending: readonly string[];
  /** The limits, such as max_connections, that are configured lower than the value in use. */
  readonly lowered: readonly string[];
  /** Whether a restart would bring in updated code, or protect PostgreSQL from updates. */
  readonly isOldProgram: boolean;
  /** An error in the configuration files that PostgreSQL would not survive a restart with. */
  readonly obstacle?: string | undefined;
}

export interface Checked {
  /** The changed settings that need a restart. */
  readonly pending: readonly string[];
  readonly warnings: readonly string[];
}

/** Keeps the part of one member's configuration that comes from the spec. */
export interface Configurator {
  /** The revision in the files, or 0 if the member has never had any settings or rules from a spec. */
  revision(): Promise<number>;

  /** Writes the files if they differ, and then lets a running PostgreSQL reload them. */
  apply(wanted: Configuration, signal: AbortSignal): Promise<void>;

  /**
   * Lets PostgreSQL validate a configuration, and changes nothing.
   * @param addresses those of all members
   * @throws PgcmError `refused`
   */
  check(wanted: Configuration, addresses: readonly string[], signal: AbortSignal): Promise<Checked>;

  /** The wanted settings that have no effect, because ALTER SYSTEM has set them too. */
  overridden(wanted: Configuration): Promise<readonly string[]>;

  /** @throws PgcmError `refused` if a configuration file has an error. PostgreSQL then does not reload. */
  reload(signal: AbortSignal): Promise<void>;

  /** Logs in anew, so this also fails if pgcm is locked out. */
  facts(signal: AbortSignal): Promise<RestartFacts>;
}

/** In pg_hba.conf of a server that was taken over, this line ends the rules for pgcm's own roles. */
export const END_OF_OWN_RULES = '# End of the lines that pgcm has added.';
