CREATE ROLE pointsman LOGIN CREATEROLE PASSWORD 'Pm-1f2b59512b707c725bf0f3c02dd0bb385d450129';
GRANT pg_monitor, pg_signal_backend TO pointsman;
GRANT EXECUTE ON FUNCTION pg_promote(boolean, integer) TO pointsman;
GRANT CREATE ON DATABASE postgres TO pointsman;
-- From PostgreSQL 16 on, a fence needs the ADMIN option on each application role.
DO $$ DECLARE app name; BEGIN
  FOR app IN SELECT rolname FROM pg_roles WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication
    AND rolname <> 'pointsman' AND current_setting('server_version_num')::int >= 160000
  LOOP EXECUTE format('GRANT %I TO pointsman WITH ADMIN OPTION, INHERIT FALSE, SET FALSE', app); END LOOP;
END $$;
