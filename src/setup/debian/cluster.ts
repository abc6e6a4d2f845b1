import type { Place } from '../certificates/cluster-secrets.js';

/** A server that Debian's tools know, such as pg_lsclusters. */
export interface DebianCluster {
  readonly folder: string;
  readonly startFile: string;
  readonly unit: string;
}

export function debianCluster(version: string, name: string): DebianCluster {
  const folder = `/etc/postgresql/${version}/${name}`;
  return { folder, startFile: `${folder}/start.conf`, unit: `postgresql@${version}-${name}.service` };
}

export function debianClusterOf({ configFile }: Pick<Place, 'configFile'>): DebianCluster | undefined {
  const [, version, name] = /^\/etc\/postgresql\/(\d+)\/([-.\w]+)\/postgresql\.conf$/.exec(configFile) ?? [];
  return version === undefined || name === undefined ? undefined : debianCluster(version, name);
}
