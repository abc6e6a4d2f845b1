/** More than any guide revokes in the database postgres: every catalog, and every function that reports or administers. */
export const REVOKE_FROM_PUBLIC = `DO $$ DECLARE one regprocedure; BEGIN
  REVOKE ALL ON DATABASE postgres, template1 FROM PUBLIC;
  REVOKE ALL ON SCHEMA public, information_schema, pg_catalog FROM PUBLIC;
  REVOKE ALL ON ALL TABLES IN SCHEMA pg_catalog FROM PUBLIC;
  ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
  FOR one IN SELECT oid FROM pg_proc WHERE proname ~ '^(pg_(?!lsn)|has_|lo_|current_setting|set_config|version)' LOOP
    EXECUTE format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', one);
  END LOOP;
END $$`;
