/** CPU time and memory of a daemon and its children, from /proc/PID/stat (see proc(5)). Pure functions. */

export interface ProcessStat {
  readonly pid: number;
  readonly parent: number;
  /** The Unix session ID, which is the pid of the session leader. */
  readonly session: number;
  /** CPU time of the process itself, in clock ticks. */
  readonly own: number;
  /** CPU time of child processes that have exited, in clock ticks. */
  readonly reaped: number;
  /** Resident memory, in pages. */
  readonly resident: number;
}

export interface Usage {
  readonly cpuSeconds: number;
  readonly rssMb: number;
}

/** The clock tick rate and page size of Debian's default kernels for amd64 and arm64. */
const ticksPerSecond = 100;
const pageBytes = 4_096;

/** @returns undefined if the text is not a line of /proc/PID/stat */
export function parseStat(line: string): ProcessStat | undefined {
  // The name of the command is in parentheses. It may contain spaces and parentheses.
  const match = /^(\d+) \(.*\) \S (.*)$/s.exec(line.trim());
  const fields = match?.[2]?.split(' ').map(Number) ?? [];
  // `field()` takes a field number from proc(5). The array `fields` begins with field 4, the pid of the parent.
  const field = (number: number): number => fields[number - 4] ?? Number.NaN;
  const pid = Number(match?.[1]);
  const stat = {
    pid,
    parent: field(4),
    session: field(6),
    own: field(14) + field(15),
    reaped: field(16) + field(17),
    resident: field(24),
  };
  return Object.values(stat).every(Number.isFinite) ? stat : undefined;
}

/**
 * Adds up the memory and CPU time of a process and its descendants. Only descendants in the same Unix session count.
 * This rule excludes PostgreSQL, which `pgcm supervise` starts in a separate session. The CPU time includes children
 * that have exited, because Linux adds their CPU time to the parent's `reaped` field.
 */
export function usageOf(root: number, stats: readonly ProcessStat[]): Usage | undefined {
  const found = stats.find(({ pid }) => pid === root);
  if (found === undefined) return undefined;
  const family = [found];
  for (let index = 0; index < family.length; index++) {
    const isOurs = ({ parent, session }: ProcessStat): boolean =>
      parent === family[index]?.pid && session === found.session;
    family.push(...stats.filter(isOurs));
  }
  const sum = (of: (stat: ProcessStat) => number): number => family.reduce((all, stat) => all + of(stat), 0);
  return {
    cpuSeconds: sum(({ own, reaped }) => own + reaped) / ticksPerSecond,
    rssMb: (sum(({ resident }) => resident) * pageBytes) / 1e6,
  };
}
