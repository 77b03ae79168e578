//! Windows whose partitions are larger than all memory.

use anyhow::{Result, ensure};
use quire_tests::{Quire, lines};

const ROWS: i64 = 300_000;

/// Each window holds 120 MB of texts until the end of its partition, or for most of the partition.
#[tokio::test]
async fn rows_that_wait_for_their_frames_spill() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "96MiB").start().await?;
    let client = quire.connect().await?;
    client.batch_execute("SET quire.target_partitions = 1").await?;
    let rows = format!("SELECT id, repeat('0', 394) || lpad(id::text, 6, '0') AS text FROM generate_series(1, {ROWS}) AS id");
    let sum = ROWS * (ROWS + 1) / 2;
    for (call, total) in [
        ("count(*) OVER ()", ROWS * ROWS),
        ("count(*) FILTER (WHERE id % 3 = 0) OVER ()", ROWS / 3 * ROWS),
        ("sum(id::float8) OVER () / 1000", sum / 1000 * ROWS),
        ("(max(text) OVER ())::bigint", ROWS * ROWS),
        ("(last_value(text) OVER ())::bigint", ROWS * ROWS),
        ("(lead(text, 299999) OVER ())::bigint", ROWS),
        ("ntile(3) OVER ()", 2 * ROWS),
        ("lag(id, id - 1) OVER ()", ROWS),
    ] {
        let query = format!("SELECT sum(found::bigint) || ' ' || sum(text::bigint) FROM (SELECT text, {call} AS found FROM ({rows}) r) w");
        let answer = lines(&client, &query).await?;
        ensure!(answer == [format!("{total} {sum}")], "{call}: {answer:?}");
    }
    quire.stop().await
}
