import { parseAddress, type Address } from '../../domain/address.js';
import type { RouteView, ViewedMember } from '../../domain/routing/route-view.js';
import { sessionReset } from '../../domain/routing/session-reset.js';

/** The type of a template variable: a string, a list for #each, or an object with fields. */
export type Shape = (
  | { readonly kind: 'text' }
  | { readonly kind: 'list'; readonly item: Shape }
  | { readonly kind: 'fields'; readonly fields: Readonly<Record<string, Shape>> }
) & {
  /** Marks a value that can be missing. Templates must guard it with #if. */
  readonly optional?: true;
};

const text: Shape = { kind: 'text' };

const member: Shape = {
  kind: 'fields',
  fields: {
    Name: text,
    Address: text,
    Role: text,
    SyncState: text,
    Lag: { kind: 'text', optional: true },
    Healthy: text,
  },
};

const members: Shape = { kind: 'list', item: member };

/**
 * Every variable name that a template may use. pgcm refuses other names, because Handlebars would replace a misspelt
 * name with an empty string. For example, a typo could leave `host=` empty, and PgBouncer would then connect to the
 * local machine instead of the primary.
 */
export const templateNames = {
  kind: 'fields',
  fields: {
    Host: text,
    host: text,
    Sync: { ...member, optional: true },
    Standbys: members,
    Replicas: members,
    Members: members,
    PreparedStatements: text,
    SessionReset: text,
    Cluster: {
      kind: 'fields',
      fields: { SystemIdentifier: text, Timeline: text, State: text },
      optional: true,
    },
  },
} as const satisfies Shape;

/**
 * Returns the values of the template variables. The result must contain only plain data, because Handlebars ignores
 * getters and Maps.
 */
export function templateContext(view: RouteView): Record<keyof typeof templateNames.fields, unknown> {
  const { host, sync, standbys, replicas, cluster } = view;
  return {
    Host: host,
    host,
    Sync: sync === undefined ? false : named(sync),
    Standbys: standbys.map(named),
    Replicas: replicas.map(named),
    Members: view.members.map(named),
    PreparedStatements: view.preparedStatements === true,
    SessionReset: sessionReset(view.preparedStatements === true),
    Cluster: cluster !== undefined && {
      SystemIdentifier: cluster.systemIdentifier,
      Timeline: String(cluster.timeline),
      State: cluster.state,
    },
  };
}

/** Returns the template fields of a member. The lag becomes a string, because #if treats the number 0 as false. */
function named({ name, address, role, syncState, lag, healthy }: ViewedMember): Record<string, unknown> {
  return {
    Name: name,
    Address: address,
    Role: role,
    SyncState: syncState,
    Lag: lag === undefined ? '' : String(lag),
    Healthy: healthy,
  };
}

/** An IP address from a range that RFC 5737 reserves for examples. */
const SAMPLE_HOST = parseAddress('192.0.2.1');

/** The values of an imaginary cluster with a primary and a standby. pgcm validates templates with these values. */
export function sampleView(parts: Partial<RouteView> = {}): RouteView {
  const primary = sampleMember('trial1', SAMPLE_HOST, 'primary');
  const standby = sampleMember('trial2', parseAddress('192.0.2.2'), 'standby');
  return {
    host: SAMPLE_HOST,
    sync: standby,
    standbys: [standby],
    replicas: [standby],
    members: [primary, standby],
    cluster: { systemIdentifier: '7318294650912345678', timeline: 1, state: 'up' },
    refused: [],
    ...parts,
  };
}

/**
 * Returns variants of `sampleView()`: one for every combination of missing values and empty lists. A template has to
 * work with each of these variants.
 */
export function* sampleViews(): Generator<RouteView> {
  const full = sampleView();
  const missing: readonly Partial<RouteView>[] = [
    { sync: undefined },
    { standbys: [] },
    { replicas: [] },
    { members: [] },
    { cluster: undefined },
  ];
  for (let which = 0; which < 2 ** missing.length; which += 1) {
    yield Object.assign({}, full, ...missing.filter((_, at) => (which & (1 << at)) !== 0));
  }
}

function sampleMember(name: string, address: Address, role: 'primary' | 'standby'): ViewedMember {
  const syncState = role === 'primary' ? 'unknown' : 'sync';
  return { name, address, role, syncState, lag: undefined, healthy: true };
}
