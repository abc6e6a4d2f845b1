/** 0.6.0 recognises these sentences in `MemberReport.doing`, so they must stay word for word. */

export const IDLE_PRIMARY = 'this member is the primary';

export const IDLE_STANDBY = 'this member is a standby';

/** The step of a restore that copies the files. */
export const COPYING_BACKUP = 'copying the backup';

export const copyText = (primary: string, percent: number, bytes: number): string =>
  `copying the data of ${primary}: ${percent} % of ${Math.ceil(bytes / 2 ** 20)} MB`;
