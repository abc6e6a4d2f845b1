import { z } from 'zod';
import { textOf, withConnection } from '../../../adapters/postgres/client/connection.js';
import type { ServerOptions } from '../../../adapters/postgres/options.js';
import { imposeRoles, readRoles, type RoleState } from '../../../adapters/postgres/roles/role-states.js';
import { PRIVILEGED_ROLES } from '../../../adapters/postgres/roles/served-clients.js';
import {
  HOST_ROLE,
  hostLabelIn,
  ORDINARY,
  whyNotServable,
  type HostLists,
} from '../../../domain/cluster/host-logins.js';
import { unlessThrown } from '../../../util/outcomes.js';
import type { SeparateServer } from '../separate-server.js';
import { failedRoles } from './keep-roles.js';
import { describeRoles } from './role-notes.js';

/** The roles of a new cluster that comes from a backup or a follower. */

export interface FirstRoles {
  /** Undefined if each old host served all ordinary roles. */
  readonly hostLists: HostLists | undefined;
  readonly notes: readonly string[];
}

/**
 * @param last the old cluster's last roles, if they are newer than the data
 * @param isForced whether a failure to impose them is only a note
 */
export async function inheritRoles(
  options: ServerOptions,
  server: Pick<SeparateServer, 'local' | 'query'>,
  last: readonly RoleState[] | undefined,
  isForced: boolean,
  signal: AbortSignal,
): Promise<FirstRoles> {
  const notes =
    last === undefined
      ? []
      : await withConnection(server.local, Infinity, signal, (session) =>
          imposeRoles(session, last, 'roles', options),
        ).then(describeRoles, (error: unknown) => {
          signal.throwIfAborted();
          return failedRoles(options, error, isForced);
        });
  const roles = last ?? (await readRoles({ query: (sql) => server.query(sql, signal) }));
  const privileged = (await server.query(PRIVILEGED_ROLES, signal)).map(({ name }) => textOf(name));
  const hostLists = listsIn(roles, privileged);
  if (hostLists === undefined) return { hostLists, notes };
  const note =
    'A host gets the list of roles of the old host with its name. An application host with another name serves none, unless its token has --roles. See: pgcm roles';
  return { hostLists, notes: [...notes, note] };
}

/** A host chooses its own name when it joins. So a list must give it no role that a plain token would not. */
function listsIn(roles: readonly RoleState[], privileged: readonly string[]): HostLists | undefined {
  const lists = new Map<string, readonly string[]>();
  for (const { name, comment } of roles) {
    if (!HOST_ROLE.test(name) || comment === null) continue;
    const list = unlessThrown(() => z.array(z.string()).parse(JSON.parse(comment))) ?? [];
    const serves =
      whyNotServable(list) === undefined ? list.filter((role) => !privileged.includes(role)) : [];
    // A host that has joined again has had two roles. The narrower list counts.
    const other = lists.get(hostLabelIn(name)) ?? [ORDINARY];
    const both = serves.includes(ORDINARY)
      ? other
      : serves.filter((role) => other.includes(ORDINARY) || other.includes(role));
    lists.set(hostLabelIn(name), both);
  }
  if (lists.values().every((serves) => serves.includes(ORDINARY))) return undefined;
  return [...lists].map(([host, serves]) => ({ host, serves }));
}
