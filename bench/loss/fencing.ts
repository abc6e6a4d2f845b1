/** How long Pacemaker took to fence a host, according to its log. */
import type { Playground } from '../../playground/client.js';

/** How many lines to read from the end of the log: enough to cover one benchmark run. */
const lastLines = '5000';

/**
 * Returns how many milliseconds it took to fence the host `lost`: from Pacemaker's decision until the fencing device
 * confirmed the power-off. Returns undefined if the host was not fenced. Only Pacemaker's coordinator node (the DC)
 * logs the decision and the confirmation. Any node can be the DC, so this function reads the log of every node in
 * `nodes`. That list must contain all Postgres nodes that are powered on.
 */
export async function fencingOf(
  playground: Playground,
  nodes: readonly string[],
  lost: string,
): Promise<number | undefined> {
  const logs = await Promise.all(
    nodes.map(async (node) => {
      const { stdout } = await playground.exec(node, [
        'tail',
        '-n',
        lastLines,
        '/var/log/pacemaker/pacemaker.log',
      ]);
      return stdout;
    }),
  );
  return logs.map((log) => fencingIn(log, lost)).find((took) => took !== undefined);
}

/** Finds the last fencing of the host `lost` in a Pacemaker log, and returns its duration in ms. */
export function fencingIn(log: string, lost: string): number | undefined {
  let began: number | undefined;
  let took: number | undefined;
  for (const line of log.split('\n')) {
    const at = timeOf(line);
    if (at === undefined) continue;
    // The fencing begins when Pacemaker's controller decides to fence the host and logs "Requesting fencing".
    // The pattern must not match the similar message that pacemaker-fenced logs later.
    if (new RegExp(`\\tnotice: Requesting fencing \\(\\w+\\) (of|targeting) node ${lost} `).test(line))
      began = at;
    if (began === undefined) continue;
    if (new RegExp(`Fence operation \\d+ for ${lost} (succeeded|passed)`).test(line)) {
      took = at - began;
      began = undefined;
    }
  }
  return took;
}

/** Parses a timestamp such as `Nov 30 15:28:57.969`. It has no year, but we only need time differences. */
function timeOf(line: string): number | undefined {
  const stamp = /^([A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d\.\d{3}) /.exec(line)?.[1];
  if (stamp === undefined) return undefined;
  const at = Date.parse(`2000 ${stamp} UTC`);
  return Number.isNaN(at) ? undefined : at;
}
