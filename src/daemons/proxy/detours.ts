import { isIP } from 'node:net';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { isDenied } from '../../adapters/etcd/client/failure.js';
import { importKeys } from '../../adapters/etcd/stores/keys.js';
import { importRecord } from '../../adapters/etcd/stores/operations/import-records.js';
import { readRecord } from '../../adapters/etcd/stores/put-record.js';
import { writeAuthorities } from '../../adapters/pgbouncer/detour.js';
import type { PgBouncerIni } from '../../adapters/pgbouncer/pgbouncer-ini.js';
import { sampleView } from '../../adapters/templates/template-names.js';
import { allowedBy } from '../../config/network-kinds.js';
import type { ConfigOf } from '../../config/options.js';
import { parseAddress } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { DetourFeed } from '../../proxy/routing/detour-feed.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import type { Limit } from '../../domain/time.js';

export function detourFeed(config: ConfigOf<'proxy'>, etcd: Etcd, ini: PgBouncerIni): DetourFeed {
  const allowed = config['route-allow'];
  const limit: Limit = config['pgbouncer-timeout'];
  return new DetourFeed({
    read: (signal) =>
      readRecord(etcd, importKeys.state, importRecord, signal).catch((error: unknown) => {
        throw isDenied(error)
          ? new PgcmError('forbidden', `its etcd role must be able to read ${importKeys.state}`)
          : error;
      }),
    async admit({ host, authority }, signal) {
      if (allowed.length > 0 && !(isIP(host) !== 0 && allowedBy(allowed)(parseAddress(host))))
        throw new PgcmError('refused', `route-allow does not allow the source ${host}`);
      await runWithDeadline("saving the source's CA", limit, signal, (on) =>
        writeAuthorities(ini.render(sampleView()), authority, ini.name, on),
      );
    },
  });
}
