import { etcdRights, keyOf, type KeyArea, type Rights } from '../../src/adapters/etcd/rights.js';
import { replaceGenerated } from './markdown.js';

/**
 * Shell commands that create an etcd role for each entry of etcdRights. The commands use two shell variables:
 * - NAMESPACE must hold the value of the option etcd-namespace.
 * - MASTER must hold the value of the option etcd-postgres-master-key.
 */
export function roleCommands(): string {
  return Object.entries<Rights>(etcdRights)
    .map(([role, rights]) => {
      const grants = Object.entries(rights).flatMap(([right, places]) =>
        places.map((place) => `etcdctl role grant-permission pgcm-${role} ${right} ${argumentsFor(place)}\n`),
      );
      return `etcdctl role add pgcm-${role}\n${grants.join('')}`;
    })
    .join('\n');
}

/** The last arguments of etcdctl: a key, or `--prefix` and a key prefix. */
function argumentsFor(place: KeyArea): string {
  const key = keyOf(place, '$MASTER');
  return `${key.endsWith('/') ? '--prefix ' : ''}"$NAMESPACE${key}"`;
}

/** Puts the result of roleCommands() into the text of docs/reference/etcd-roles.md. */
export function withRoleCommands(document: string): string {
  return replaceGenerated(document, 'etcd-roles', roleCommands().replace(/^(?=.)/gm, '    '));
}
