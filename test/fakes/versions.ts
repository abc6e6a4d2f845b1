/** A host on which these versions are installed. */
export function host(etcd: string, bouncer: string, backrest: string | undefined) {
  const said: Record<string, string | undefined> = {
    '/usr/bin/etcd': `etcd Version: ${etcd}\nGo Version: go1.19.8`,
    '/usr/sbin/pgbouncer': `PgBouncer ${bouncer}\nlibevent 2.1.12-stable`,
    pgbackrest: backrest && `pgBackRest ${backrest}`,
  };
  return {
    run: (program: string) =>
      said[program] === undefined ? Promise.reject(new Error('not found')) : Promise.resolve(said[program]),
  };
}

export const all = (postgres: string) => ({ etcd: true, bouncer: true, postgres });
