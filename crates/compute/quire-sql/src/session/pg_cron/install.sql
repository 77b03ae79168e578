-- The objects of the extension pg_cron. The bootstrap role runs this script, with only pg_catalog on the search path, and
-- then `update.sql`.
--
-- No function here writes a job with more rights than its caller has. Roles write through two views, which accept only their own rows.
-- Each call of a function of this schema has exactly the declared types, so that no overload by another role is a better match.

CREATE SCHEMA cron;
CREATE SEQUENCE cron.jobid_seq;
CREATE SEQUENCE cron.runid_seq;

CREATE TABLE cron.job (
    jobid bigint PRIMARY KEY DEFAULT nextval('cron.jobid_seq'),
    schedule text NOT NULL,
    command text NOT NULL,
    nodename text NOT NULL DEFAULT 'localhost',
    nodeport integer NOT NULL DEFAULT coalesce(inet_server_port(), 0),
    database text NOT NULL DEFAULT current_database(),
    username text NOT NULL DEFAULT current_user,
    active boolean NOT NULL DEFAULT true,
    jobname text,
    CONSTRAINT jobname_username_uniq UNIQUE (jobname, username)
);
ALTER TABLE cron.job ENABLE ROW LEVEL SECURITY;
CREATE POLICY cron_job_policy ON cron.job USING (username = current_user);

CREATE TABLE cron.job_run_details (
    jobid bigint,
    runid bigint PRIMARY KEY DEFAULT nextval('cron.runid_seq'),
    job_pid integer,
    database text,
    username text,
    command text,
    status text,
    return_message text,
    start_time timestamptz,
    end_time timestamptz
);
ALTER TABLE cron.job_run_details ENABLE ROW LEVEL SECURITY;
CREATE POLICY cron_job_run_details_policy ON cron.job_run_details USING (username = current_user);

-- For each job, the latest due time that a node has claimed, in seconds since 1970. It only ever grows, so no run starts twice.
-- `schedule` is the one under which it was counted, or NULL for an inactive job. `holder` is the key of the lock of the scheduler
-- that runs the job now. Row security without a policy keeps roles out, whatever they are granted.
CREATE TABLE cron.job_claim (jobid bigint PRIMARY KEY, schedule text, due bigint NOT NULL, holder bigint, runid bigint);
ALTER TABLE cron.job_claim ENABLE ROW LEVEL SECURITY;

-- The database in which the jobs were scheduled. A copy of the database has another oid.
CREATE TABLE cron.job_home (database oid PRIMARY KEY);
ALTER TABLE cron.job_home ENABLE ROW LEVEL SECURITY;

CREATE FUNCTION cron.is_superuser() RETURNS boolean LANGUAGE sql STABLE
RETURN coalesce((SELECT rolsuper FROM pg_roles WHERE rolname = current_user), false);

-- A view's check option sees only the new row, so ON CONFLICT DO UPDATE could otherwise take over the job of another role.
CREATE FUNCTION cron.guard_job() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF (NEW.username <> current_user OR OLD.username <> current_user) AND NOT cron.is_superuser() THEN
        RAISE insufficient_privilege USING MESSAGE = 'must be superuser to write a job of another role';
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER guard_job BEFORE INSERT OR UPDATE ON cron.job FOR EACH ROW EXECUTE FUNCTION cron.guard_job();

-- Makes the jobs of a copied database inactive, once. Those that ran in the source now name the copy, in case they are made active.
CREATE FUNCTION cron.adopt_copy() RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET session_replication_role = replica AS $$
DECLARE
    here oid := (SELECT oid FROM pg_database WHERE datname = current_database());
    source oid;
BEGIN
    IF EXISTS (SELECT FROM cron.job_home WHERE database = here) THEN
        RETURN;
    END IF;
    INSERT INTO cron.job_home VALUES (here) ON CONFLICT DO NOTHING;
    DELETE FROM cron.job_home WHERE database <> here RETURNING database INTO source;
    IF FOUND THEN
        UPDATE cron.job SET active = false WHERE active;
        UPDATE cron.job SET database = current_database() WHERE database = (SELECT datname FROM pg_database WHERE oid = source);
    END IF;
END $$;

CREATE FUNCTION cron.check_owner(username text, database text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    logs_in boolean := (SELECT rolcanlogin FROM pg_roles WHERE rolname = username);
BEGIN
    IF logs_in IS NULL THEN
        RAISE internal_error USING MESSAGE = format('role "%s" does not exist', username);
    ELSIF NOT logs_in THEN
        RAISE internal_error USING MESSAGE = format('role "%s" can not log in', username),
            DETAIL = 'Jobs may only be run by roles that have the LOGIN attribute.';
    ELSIF NOT has_database_privilege(username::name, database, 'CONNECT') THEN
        RAISE internal_error USING MESSAGE = format('User %s does not have CONNECT privilege on %s', username, database);
    END IF;
END $$;

CREATE VIEW cron.own_job WITH (security_barrier) AS
SELECT * FROM cron.job WHERE username = current_user OR cron.is_superuser() WITH CHECK OPTION;

CREATE FUNCTION cron.schedule(schedule text, command text) RETURNS bigint LANGUAGE plpgsql STRICT
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    id bigint;
BEGIN
    PERFORM cron.check_schedule($1), cron.check_owner(current_user::text, current_database()::text), cron.adopt_copy();
    INSERT INTO cron.own_job (schedule, command) VALUES ($1, $2) RETURNING jobid INTO id;
    RETURN id;
END $$;

CREATE FUNCTION cron.check_given(job_name text, schedule text, command text) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF job_name IS NULL OR schedule IS NULL OR command IS NULL THEN
        RAISE internal_error USING MESSAGE = format('%s can not be NULL',
            CASE WHEN job_name IS NULL THEN 'job_name' WHEN schedule IS NULL THEN 'schedule' ELSE 'command' END);
    END IF;
    PERFORM cron.check_schedule(schedule);
END $$;

CREATE FUNCTION cron.schedule_in_database(
    job_name text, schedule text, command text, database text, username text DEFAULT NULL, active boolean DEFAULT true
) RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_column
DECLARE
    id bigint;
BEGIN
    PERFORM cron.check_given($1, $2, $3);
    IF $5 IS NOT NULL AND NOT cron.is_superuser() THEN
        RAISE internal_error USING MESSAGE = 'must be superuser to create a job for another role';
    END IF;
    PERFORM cron.check_owner(coalesce($5, current_user::text), coalesce($4, current_database()::text)), cron.adopt_copy();
    INSERT INTO cron.alterable_job (jobname, schedule, command, database, username, active)
    VALUES ($1, $2, $3, coalesce($4, current_database()), coalesce($5, current_user), coalesce($6, true))
    ON CONFLICT (jobname, username) DO UPDATE SET schedule = $2, command = $3, database = coalesce($4, current_database())
    RETURNING jobid INTO id;
    RETURN id;
END $$;

CREATE FUNCTION cron.alter_job(
    job_id bigint, schedule text DEFAULT NULL, command text DEFAULT NULL, database text DEFAULT NULL, username text DEFAULT NULL,
    active boolean DEFAULT NULL
) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_column
BEGIN
    IF $1 IS NULL THEN
        RAISE internal_error USING MESSAGE = 'job_id can not be NULL';
    ELSIF $5 IS NOT NULL AND NOT cron.is_superuser() THEN
        RAISE internal_error USING MESSAGE = 'must be superuser to alter username';
    ELSIF num_nonnulls($2, $3, $4, $5, $6) = 0 THEN
        RAISE internal_error USING MESSAGE = 'no updates specified',
            HINT = 'You must specify at least one job attribute to change when calling alter_job';
    END IF;
    IF $2 IS NOT NULL THEN
        PERFORM cron.check_schedule($2);
    END IF;
    IF $4 IS NOT NULL OR $5 IS NOT NULL THEN
        PERFORM cron.check_owner(coalesce($5, current_user::text), coalesce($4, current_database()::text));
    END IF;
    PERFORM cron.adopt_copy();
    UPDATE cron.alterable_job SET schedule = coalesce($2, schedule), command = coalesce($3, command), database = coalesce($4, database),
        username = coalesce($5, username), active = coalesce($6, active)
    WHERE jobid = $1;
    IF NOT FOUND THEN
        RAISE internal_error USING MESSAGE = format('Job %s does not exist or you don''t own it', $1);
    END IF;
END $$;

CREATE FUNCTION cron.unschedule(job_id bigint) RETURNS boolean LANGUAGE plpgsql STRICT SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    DELETE FROM cron.own_job WHERE jobid = job_id;
    IF NOT FOUND THEN
        RAISE internal_error USING MESSAGE = format('could not find valid entry for job %s', job_id);
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION cron.unschedule(job_name text) RETURNS boolean LANGUAGE plpgsql STRICT SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    DELETE FROM cron.own_job WHERE jobname = job_name AND username = current_user;
    IF NOT FOUND THEN
        RAISE internal_error USING MESSAGE = format('could not find valid entry for job ''%s''', job_name);
    END IF;
    RETURN true;
END $$;

CREATE VIEW cron.alterable_job WITH (security_barrier) AS
SELECT * FROM cron.job WHERE (username = current_user OR cron.is_superuser())
    AND (has_function_privilege('cron.alter_job(bigint, text, text, text, text, boolean)', 'EXECUTE')
        OR has_function_privilege('cron.schedule_in_database(text, text, text, text, text, boolean)', 'EXECUTE'))
WITH CHECK OPTION;

REVOKE ALL ON FUNCTION cron.alter_job(bigint, text, text, text, text, boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION cron.schedule_in_database(text, text, text, text, text, boolean) FROM PUBLIC;
GRANT SELECT ON cron.job TO PUBLIC;
GRANT SELECT, DELETE ON cron.job_run_details TO PUBLIC;
GRANT SELECT, USAGE ON SEQUENCE cron.jobid_seq TO PUBLIC;
GRANT SELECT ON SEQUENCE cron.runid_seq TO PUBLIC;
GRANT SELECT, DELETE, INSERT (jobname, schedule, command), UPDATE (schedule, command) ON cron.own_job TO PUBLIC;
GRANT SELECT, INSERT (jobname, schedule, command, database, username, active), UPDATE (schedule, command, database, username, active)
ON cron.alterable_job TO PUBLIC;
