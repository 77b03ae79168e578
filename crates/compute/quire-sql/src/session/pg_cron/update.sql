-- The objects of pg_cron that differ between releases. CREATE EXTENSION runs this script after `install.sql`, whose rules it follows, and
-- ALTER EXTENSION … UPDATE runs it again, once it has dropped the view.

CREATE OR REPLACE FUNCTION cron.check_schedule(schedule text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    words text := lower(btrim(regexp_replace(schedule, '\s+', ' ', 'g')));
    fields text[] := string_to_array(words, ' ');
    lowest constant integer[] := '{0, 0, 1, 1, 0}';
    highest constant integer[] := '{59, 23, 31, 12, 7}';
    names text[];
    item text;
    parts text[];
    bounds integer[];
    is_named boolean := false;
    is_valid boolean := cardinality(fields) >= 5;
BEGIN
    IF words ~ '^0*([1-9]|[1-5][0-9]) seconds?$' THEN
        RETURN;
    ELSIF fields[1] IN ('@reboot', '@restart') THEN
        RAISE feature_not_supported USING MESSAGE = format('schedule %s is not supported', fields[1]);
    ELSIF fields[1] ~ '^@(yearly|annually|monthly|weekly|daily|midnight|hourly)$' THEN
        is_named := true;
        is_valid := true;
    END IF;
    FOR place IN 1 .. least(cardinality(fields), 5) LOOP
        EXIT WHEN is_named;
        names := CASE place WHEN 4 THEN '{jan,feb,mar,apr,may,jun,jul,aug,sep,oct,nov,dec}' WHEN 5 THEN '{sun,mon,tue,wed,thu,fri,sat}'
            ELSE '{}' END;
        FOREACH item IN ARRAY string_to_array(fields[place], ',') LOOP
            CONTINUE WHEN item ~ '^\*(/0*[1-9][0-9]{0,2})?$' OR (place = 3 AND item = '$');
            parts := regexp_match(item, '^([0-9]{1,3}|[a-z]{3})(?:-([0-9]{1,3}|[a-z]{3})(?:/0*[1-9][0-9]{0,2})?)?$');
            bounds := '{}';
            FOREACH item IN ARRAY ARRAY[parts[1], coalesce(parts[2], parts[1])] LOOP
                bounds := bounds || CASE WHEN item ~ '^[0-9]' THEN item::integer ELSE array_position(names, item) - 1 + lowest[place] END;
            END LOOP;
            is_valid := is_valid AND lowest[place] <= bounds[1] AND bounds[1] <= bounds[2] AND bounds[2] <= highest[place];
        END LOOP;
    END LOOP;
    IF is_valid IS NOT TRUE THEN
        RAISE invalid_parameter_value USING MESSAGE = format('invalid schedule: %s', schedule),
            HINT = 'Use cron format (e.g. 5 4 * * *), or interval format ''[1-59] seconds''';
    ELSIF cardinality(fields) > (CASE WHEN is_named THEN 1 ELSE 5 END) THEN
        RAISE NOTICE 'the end of schedule "%" is ignored', schedule
            USING HINT = 'A schedule has one name, or five fields of which the first is the minute.';
    END IF;
END $$;

-- Through this view a role can move a job into the current database, but into no other.
CREATE VIEW cron.local_job WITH (security_barrier) AS
SELECT * FROM cron.job WHERE username = current_user AND database = current_database() WITH CHECK OPTION;
GRANT SELECT, INSERT (jobname, schedule, command), UPDATE (schedule, command, database) ON cron.local_job TO PUBLIC;

CREATE OR REPLACE FUNCTION cron.schedule(job_name text, schedule text, command text) RETURNS bigint LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_column
DECLARE
    id bigint;
BEGIN
    PERFORM cron.check_given($1, $2, $3), cron.check_owner(current_user::text, current_database()::text), cron.adopt_copy();
    INSERT INTO cron.local_job (jobname, schedule, command) VALUES ($1, $2, $3)
    ON CONFLICT (jobname, username) DO UPDATE SET schedule = $2, command = $3, database = current_database() RETURNING jobid INTO id;
    RETURN id;
END $$;
