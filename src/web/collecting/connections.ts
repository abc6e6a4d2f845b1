import type { NodeApi } from '../../domain/cluster/node-api.js';

interface Presence {
  readonly members: readonly { readonly name: string; readonly api: string }[];
  readonly reports: readonly { readonly name: string }[];
}

/**
 * Replaces the connection to a member that reports again. A power cut does not close the old one, and TCP finds that
 * out only with its next retransmission, up to two minutes after the host is back.
 */
export function renewingOnReturn<Api extends Pick<NodeApi, 'endpoint' | 'close'>>(
  connect: (endpoint: string) => Api,
): (apis: readonly Api[], known: Presence | undefined) => readonly Api[] {
  let away: readonly string[] = [];
  return (apis, known) => {
    if (known === undefined) return apis;
    const before = away;
    away = known.members.flatMap(({ name, api }) =>
      known.reports.some((one) => one.name === name) ? [] : api,
    );
    return apis.map((api) => {
      if (!before.includes(api.endpoint) || away.includes(api.endpoint)) return api;
      api.close();
      return connect(api.endpoint);
    });
  };
}
