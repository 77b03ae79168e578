-- Removes the objects of the extension pg_cron. With DROP EXTENSION … CASCADE, the whole schema is dropped instead.

DROP VIEW IF EXISTS cron.own_job, cron.local_job, cron.alterable_job;
DROP FUNCTION IF EXISTS cron.schedule(text, text), cron.schedule(text, text, text), cron.unschedule(bigint), cron.unschedule(text),
    cron.schedule_in_database(text, text, text, text, text, boolean), cron.alter_job(bigint, text, text, text, text, boolean),
    cron.is_superuser(), cron.adopt_copy(), cron.check_schedule(text), cron.check_owner(text, text), cron.check_given(text, text, text);
DROP TABLE IF EXISTS cron.job, cron.job_run_details, cron.job_claim, cron.job_home;
DROP FUNCTION IF EXISTS cron.guard_job();
DROP SEQUENCE IF EXISTS cron.jobid_seq, cron.runid_seq;
DROP SCHEMA cron;
