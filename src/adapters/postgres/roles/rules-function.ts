import { FUNCTION_SETTINGS, HAS_FUNCTION_SETTINGS } from '../../../domain/routing/session-settings.js';

/** An SQL expression on a row of pg_hba_file_rules, like `methodOf`. */
export const RULE_METHOD = `
  CASE WHEN auth_method <> 'reject' AND array_to_string(options, ' ') ~ '(^| )clientcert=' THEN 'cert' ELSE auth_method END`;

const FIELD = String.raw`(?:"[^"]*"|,\s*|[^\s",#])+`;

/**
 * Returns the rules of pg_hba.conf for TCP as JSON. Their options are left out, because they can contain passwords.
 *
 * The view reads the files anew, and PostgreSQL does not show the rules in use. So `isLoaded` compares the time of the last
 * change with that of the last reload. A reload that fails on postgresql.conf loads the rules, but leaves no time.
 */
export const ACCESS_RULES = String.raw`
  WITH rules AS MATERIALIZED (
    SELECT r.*, coalesce(to_jsonb(r) ->> 'file_name', current_setting('hba_file')) AS file
    FROM pg_hba_file_rules() WITH ORDINALITY AS r
  ), files AS (
    SELECT file FROM rules UNION SELECT current_setting('hba_file')
  ), quoting AS (
    SELECT file, line_number, substring(line FROM $re$^\s*\w+\s+${FIELD}\s+${FIELD}$re$) AS start
    FROM files, string_to_table(encode(pg_read_binary_file(file), 'escape'), chr(10)) WITH ORDINALITY AS lines (line, line_number)
    WHERE line ~ '"(all|same(user|role|group)|replication|[+@][^"]*)"'
  )
  SELECT json_build_object(
    'isLoaded', CASE WHEN EXISTS (
        SELECT FROM files, pg_stat_file(file) WHERE change > pg_conf_load_time() AND change <= clock_timestamp())
      THEN EXISTS (SELECT FROM pg_file_settings WHERE error !~ 'could not be applied|without restarting') ELSE true END,
    'hasError', EXISTS (SELECT FROM rules WHERE type IS NULL),
    'rules', ARRAY(
      SELECT json_strip_nulls(json_build_object(
        'line', line_number, 'type', type, 'databases', database, 'users', user_name, 'address', coalesce(address, ''),
        'netmask', coalesce(netmask, ''), 'method', ${RULE_METHOD}, 'start', start))
      FROM rules LEFT JOIN quoting USING (file, line_number) WHERE type <> 'local' ORDER BY ordinality)
  )::text`;

/** For the proxies of release 0.7.0. Each rule names all of its roles, so the result can have megabytes. */
const RESOLVED_RULES = `
  WITH rules AS (
    SELECT ordinality AS place, line_number, type, address, netmask, database, user_name,
           CASE WHEN array_to_string(options, ' ') ~ '(^| )clientcert=' THEN 'cert' ELSE auth_method END AS method,
           database && '{sameuser,samerole,samegroup}' AS is_personal,
           current_setting('server_version_num')::int >= 160000 AS has_patterns
    FROM pg_hba_file_rules() WITH ORDINALITY WHERE type IS DISTINCT FROM 'local'
  ), matches AS (
    SELECT DISTINCT place, rolname::text AS role, CASE WHEN is_personal THEN r.oid END AS person
    FROM rules, unnest(user_name) AS u, pg_roles r
    WHERE rolcanlogin AND NOT rolsuper AND CASE
      WHEN u = 'all' THEN true
      WHEN u LIKE '+%' THEN pg_has_role(r.oid, (SELECT oid FROM pg_roles WHERE rolname = substr(u, 2)), 'MEMBER')
      WHEN u LIKE '/%' AND has_patterns THEN rolname::text ~ substr(u, 2)
      ELSE u = rolname END
  ), grouped AS (
    SELECT place, person, array_agg(role ORDER BY role) AS roles FROM matches GROUP BY place, person
  )
  SELECT coalesce(json_agg(json_build_object(
    'type', type, 'address', address, 'netmask', netmask, 'method', method, 'roles', coalesce(roles, '{}'),
    'line', line_number, 'caller', host(inet_client_addr()),
    'databases', CASE WHEN 'all' <> ALL (database) THEN ARRAY(
      SELECT d FROM unnest(database) AS d
      WHERE d NOT IN ('replication', 'sameuser', 'samerole', 'samegroup') AND NOT (d LIKE '/%' AND has_patterns)
      UNION
      SELECT datname::text FROM unnest(database) AS d, pg_database WHERE CASE
        WHEN d = 'sameuser' THEN datname = pg_get_userbyid(person)
        WHEN d IN ('samerole', 'samegroup')
          THEN pg_has_role(person, (SELECT oid FROM pg_roles WHERE rolname = datname), 'MEMBER')
        WHEN d LIKE '/%' AND has_patterns THEN datname::text ~ substr(d, 2) END
      ORDER BY 1) END
  ) ORDER BY place, person), '[]')::text
  FROM rules LEFT JOIN grouped USING (place)`;

const offering = (name: string, body: string): string => `
  CREATE OR REPLACE FUNCTION pgcm.${name}() RETURNS text
    LANGUAGE sql SECURITY DEFINER ${FUNCTION_SETTINGS} AS $rules$${body}$rules$;
  REVOKE ALL ON FUNCTION pgcm.${name}() FROM PUBLIC;
  GRANT EXECUTE ON FUNCTION pgcm.${name}() TO pgcm_proxy`;

/** Lets `pgcm proxy` read the rules. */
export const CREATE_RULES_FUNCTION = `${offering('client_rules', RESOLVED_RULES)}; ${offering('access_rules', ACCESS_RULES)}`;

/** An SQL condition: pgcm.access_rules() is as this release creates it. */
export const HAS_ACCESS_RULES = `EXISTS (
  SELECT FROM pg_proc WHERE oid = to_regprocedure('pgcm.access_rules()')
    AND prosrc = $rules$${ACCESS_RULES}$rules$ AND ${HAS_FUNCTION_SETTINGS})`;

/** Returns `t` if the cluster has that function. One from 0.6.0 lacks it until `pgcm update-setup` has run on its primary. */
export const HAS_RULES_FUNCTION = "SELECT to_regprocedure('pgcm.client_rules()') IS NOT NULL AS found";
