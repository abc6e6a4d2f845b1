/**
 * A member reports what it does as a sentence. Commands of all releases recognise the sentences here, to hide them or to
 * draw a progress bar. So they are a part of the report's format, and must not be reworded.
 */

export const IDLE_PRIMARY = 'this member is the primary';

export const IDLE_STANDBY = 'this member is a standby';

export const isIdleText = (doing: string): boolean => doing === IDLE_PRIMARY || doing === IDLE_STANDBY;

export const copyText = (primary: string, percent: number, bytes: number): string =>
  `copying the data of ${primary}: ${percent} % of ${Math.ceil(bytes / 2 ** 20)} MB`;

export function parseCopyText(
  doing: string,
): { readonly percent: number; readonly size: string } | undefined {
  const [, percent, size] = /^copying .*: (\d+) % of (.*)$/.exec(doing) ?? [];
  return size === undefined ? undefined : { percent: Number(percent), size };
}
