//! Scheduled jobs on two compute nodes.

use anyhow::{Result, ensure};
use quire_tests::{Quire, lines, sqlstate, until_lines};

#[tokio::test]
async fn a_job_runs_once_for_each_due_time_as_its_owner_and_not_in_a_branch() -> Result<()> {
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let (one, two) = (quire.connect_to(0).await?, quire.connect_to(1).await?);
    let setup = "
        CREATE EXTENSION pg_cron;
        CREATE ROLE ann LOGIN;
        GRANT USAGE ON SCHEMA cron TO ann;
        CREATE TABLE ran (due bigint DEFAULT current_setting('cron.due_time')::bigint, who text DEFAULT session_user);
        GRANT INSERT ON ran TO ann;
        CREATE PROCEDURE commits() LANGUAGE plpgsql AS 'BEGIN COMMIT; END';
        SELECT cron.schedule('fails', '1 seconds', 'SELECT 1 / 0'), cron.schedule('vacuum', '1 seconds', 'VACUUM ran');
        SELECT cron.schedule('call', '1 seconds', 'CALL commits()'), cron.schedule('sleeps', '1 seconds', 'SELECT pg_sleep(600)');
        SET ROLE ann;
        SELECT cron.schedule('insert', '1 seconds', 'SELECT 1; INSERT INTO ran DEFAULT VALUES');
        RESET ROLE";
    one.batch_execute(setup).await?;
    until_lines(&two, "SELECT count(*) >= 3 FROM ran", &["t"]).await?;
    // Only a run that outlasts the interval lets due times be skipped.
    let each_once = "SELECT who, count(*) = count(DISTINCT due), count(*) = max(due) - min(due) + 1
        OR EXISTS (SELECT FROM cron.job_run_details WHERE username = 'ann' AND end_time - start_time >= '1 s') FROM ran GROUP BY 1";
    ensure!(lines(&two, each_once).await? == ["ann|t|t"]);

    let sleepers = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity JOIN cron.job_run_details ON pid = job_pid
        WHERE application_name = 'pg_cron' AND query LIKE '%pg_sleep%'";
    ensure!(lines(&two, sleepers).await? == ["t"], "runs of one job do not overlap");
    let ends = "SELECT DISTINCT jobname, status, return_message FROM cron.job JOIN cron.job_run_details USING (jobid)
        WHERE end_time >= start_time ORDER BY 1";
    let expected = [
        "call|succeeded|CALL",
        "fails|failed|ERROR: division by zero",
        "insert|succeeded|INSERT 0 1",
        "sleeps|failed|ERROR: canceling statement due to user request",
        "vacuum|succeeded|VACUUM",
    ];
    until_lines(&two, ends, &expected).await?;
    one.batch_execute("SELECT cron.unschedule('sleeps')").await?;

    one.batch_execute("CREATE DATABASE branch TEMPLATE quire").await?;
    let branch = quire.connect_in(1, "branch").await?;
    until_lines(&branch, "SELECT DISTINCT active, database FROM cron.job", &["f|branch"]).await?;
    ensure!(lines(&one, "SELECT bool_and(active) FROM cron.job").await? == ["t"]);
    one.batch_execute("DROP EXTENSION pg_cron").await?;
    Ok(())
}

#[tokio::test]
async fn one_run_follows_a_slow_one_at_once() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let setup = "
        CREATE EXTENSION pg_cron;
        CREATE TABLE ran (due bigint DEFAULT current_setting('cron.due_time')::bigint);
        SELECT cron.schedule('1 seconds', 'SELECT pg_sleep(4) WHERE NOT EXISTS (SELECT FROM ran); INSERT INTO ran DEFAULT VALUES')";
    client.batch_execute(setup).await?;
    until_lines(&client, "SELECT count(*) >= 2 FROM ran", &["t"]).await?;
    let second_is_latest = "SELECT (SELECT due FROM ran ORDER BY due OFFSET 1 LIMIT 1) >= floor(extract(epoch FROM end_time))
        FROM cron.job_run_details ORDER BY runid LIMIT 1";
    ensure!(lines(&client, second_is_latest).await? == ["t"], "{:?}", lines(&client, "SELECT due FROM ran").await?);
    Ok(())
}

#[tokio::test]
async fn a_job_that_is_scheduled_again_runs_in_the_current_database() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE DATABASE other").await?;
    let setup = "
        CREATE EXTENSION pg_cron;
        CREATE ROLE ann LOGIN;
        GRANT USAGE ON SCHEMA cron TO ann;
        SELECT cron.schedule_in_database('moved', '0 0 29 2 *', 'SELECT 1', 'other', 'ann');
        ALTER EXTENSION pg_cron UPDATE;
        SET ROLE ann;
        SELECT cron.schedule('moved', '0 0 29 2 * 2028', 'SELECT 2')";
    client.batch_execute(setup).await?;
    ensure!(lines(&client, "SELECT jobid, database, command FROM cron.job").await? == ["1|quire|SELECT 2"]);
    ensure!(sqlstate(&client, "UPDATE cron.local_job SET database = 'other'").await? == "44000");
    Ok(())
}
