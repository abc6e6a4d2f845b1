/** C code can keep state that no query shows. So the relay carries a session only beside libraries that it knows. */
const list = (names: string): string => names.trim().replace(/\s+/g, '|');

/** By their files, and by the prefixes of their settings. Their only state in a session is settings and caches. */
const STATELESS = list(`plpgsql _int adminpack amcheck autoinc bloom btree_gin btree_gist citext cube dict_int
  dict_snowball dict_xsyn earthdistance file_fdw fuzzystrmatch hstore insert_username lo ltree moddatetime pageinspect
  pg_buffercache pg_freespacemap pg_prewarm pg_stat_statements pg_surgery pg_trgm pg_visibility pg_walinspect pgcrypto
  pgrowlocks pgstattuple postgres_fdw seg sslinfo tcn tsm_system_rows tsm_system_time unaccent uuid-ossp
  postgis postgis_raster postgis_sfcgal postgis_topology vector hnsw ivfflat pg_uuidv7`);

/** These act through hooks or workers, so the next backend must have them from its start. */
const PRELOADED = list(`auth_delay auto_explain cron passwordcheck pg_failover_slots
  pg_hint_plan pg_partman_bgw pg_qualstats pg_stat_kcache pg_stat_monitor pg_wait_sampling pgaudit squeeze timescaledb`);

export const IS_STATELESS = new RegExp(`(?:^|/)(?:${STATELESS})(?:-3)?(?:\\.so)?$`);
export const IS_PRELOADED = new RegExp(`(?:^|/)(?:${PRELOADED})(?:-[\\d.]+)?(?:\\.so)?$`);
