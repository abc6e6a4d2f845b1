/** What code needs to know about `MemberReport.doing`. */
export interface MemberActivity {
  /** `idle`: a primary or a standby that has nothing to do, and nothing to say. */
  readonly code: 'idle' | 'copying' | 'unknown';
  readonly percent?: number | undefined;
  /** The size of a copy of the primary. Absent if the data comes from the newest backup. */
  readonly megabytes?: number | undefined;
}

type Doing = { readonly activity?: MemberActivity | undefined } | undefined;

export const isIdle = (report: Doing): boolean => report?.activity?.code === 'idle';

export function copyProgressOf(
  report: Doing,
): { readonly percent: number; readonly size: string } | undefined {
  const { code, percent = 0, megabytes } = report?.activity ?? {};
  if (code !== 'copying') return undefined;
  return { percent, size: megabytes === undefined ? 'the newest backup' : `${megabytes} MB` };
}

/** 0.6.0 recognises the sentences below, so they must stay word for word. */
export const IDLE_PRIMARY = 'this member is the primary';

export const IDLE_STANDBY = 'this member is a standby';

/** The step of a restore that copies the files. */
export const COPYING_BACKUP = 'copying the backup';

export const copyText = (primary: string, { percent = 0, megabytes }: MemberActivity): string =>
  megabytes === undefined
    ? `${COPYING_BACKUP}: ${percent} % of the newest backup`
    : `copying the data of ${primary}: ${percent} % of ${megabytes} MB`;
