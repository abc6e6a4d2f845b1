import { isDeepStrictEqual } from 'node:util';
import type { BouncerAbilities } from '../../adapters/pgbouncer/abilities.js';
import type { PgBouncer } from '../../adapters/pgbouncer/console.js';
import { settingsOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import type { PgBouncerIni } from '../../adapters/pgbouncer/pgbouncer-ini.js';
import { offersTls, poolsIn } from '../../adapters/pgbouncer/pools/pool-lines.js';
import { summaryOf } from '../../adapters/pgbouncer/pools/template-summary.js';
import { PoolFeed, type PoolFeedOptions } from '../../proxy/pools/pool-feed.js';
import { untilChanged } from '../../util/tasks/remembered.js';
import type { endpointsOf } from './endpoints.js';

export interface PoolFeedParts {
  readonly spec: PoolFeedOptions['spec'];
  readonly ini: PgBouncerIni;
  readonly bouncers: readonly PgBouncer[];
  readonly endpoints: ReturnType<typeof endpointsOf>;
  readonly abilities: Pick<BouncerAbilities, 'sizesRoles'>;
  /** Whether `pool-mode` can give sessions. */
  readonly hasModes?: boolean;
}

/** Connects the pools in the spec with the files and the PgBouncers of this host. */
export function poolFeed({ spec, ini, bouncers, endpoints, abilities, hasModes }: PoolFeedParts): PoolFeed {
  const readers = [
    ...bouncers.map((bouncer) => ({ bouncer, config: ini })),
    ...[endpoints.session, endpoints.readOnly].filter((one) => one !== undefined),
  ];
  const describe = untilChanged((text: string, sizesRoles: boolean | undefined) => ({
    lacks: [...(sizesRoles === false ? ['role-sizes'] : []), ...(offersTls(settingsOf(text)) ? [] : ['tls'])],
    template: summaryOf(text),
    ...(hasModes === true && { hasModes }),
  }));
  return new PoolFeed({
    spec,
    use: (values) => ini.usePools(values),
    describe: () => describe(ini.sample(), abilities.sizesRoles),
    async mismatch(values, signal) {
      if (abilities.sizesRoles === undefined) return 'PgBouncer does not answer';
      for (const { bouncer, config } of readers) {
        const { text, name } = config;
        const written = text === undefined ? undefined : poolsIn(text);
        const isWritten = isDeepStrictEqual(written?.values, values);
        if (
          text === undefined ||
          !isWritten ||
          (written?.sizesRoles ?? abilities.sizesRoles) !== abilities.sizesRoles
        )
          return `${name} is not written yet`;
        const why = await bouncer.poolReader.mismatch(text, signal);
        if (why !== undefined) return `PgBouncer has not loaded ${name}: ${why}`;
      }
      return undefined;
    },
  });
}
