// One host in a virtual machine, which is a cluster of its own.
import type { Machine } from '../../playground/hosts/machine.js';
import { eventually } from '../support/eventually.js';

export const INSTALL =
  'cd /srv && DEBIAN_FRONTEND=noninteractive apt-get install --yes ./pgcm.deb --with-source ./pgbouncer.deb';

export const PSQL =
  "psql -XAtq -v ON_ERROR_STOP=1 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass'";

export const patient = { limit: 600_000, every: 2_000 };

export function untilWritable(machine: Machine): Promise<void> {
  return eventually(
    async () => (await machine.run(`${PSQL} -c 'select pg_current_xact_id()'`)).status === 0,
    {
      ...patient,
      what: 'a client can write',
    },
  );
}
