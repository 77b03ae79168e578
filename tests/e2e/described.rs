//! What the extended protocol tells of a statement before it runs, and portals as cursors.

use anyhow::Result;
use quire_tests::Quire;
use tokio_postgres::types::Type;

use crate::raw::{Raw, bind, execute, parse, query, sync};

#[tokio::test]
async fn parameters_have_the_types_of_their_places() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, d date, n numeric(10, 2), s smallint)").await?;
    let table: [(&str, &[Type]); 14] = [
        ("SELECT 1 FROM t WHERE id = $1 OR $1 IS NULL", &[Type::INT4]),
        (
            "SELECT CASE WHEN $1 THEN id ELSE $2 END, coalesce($3, d), nullif(s, $4) FROM t",
            &[Type::BOOL, Type::INT4, Type::DATE, Type::INT2],
        ),
        ("SELECT ARRAY[$1, 1]", &[Type::INT4]),
        ("SELECT substr($1, $2, $3)", &[Type::TEXT, Type::INT4, Type::INT4]),
        ("SELECT sum(id) OVER (ORDER BY id ROWS $1 PRECEDING) FROM t", &[Type::INT8]),
        ("INSERT INTO t (id, d) SELECT $1, $2", &[Type::INT4, Type::DATE]),
        ("INSERT INTO t (id) VALUES ($1) ON CONFLICT (id) DO UPDATE SET s = $2, n = t.n + $3", &[Type::INT4, Type::INT2, Type::NUMERIC]),
        ("MERGE INTO t USING (SELECT 1 AS i) s ON id = i WHEN MATCHED THEN UPDATE SET d = $1", &[Type::DATE]),
        ("EXPLAIN SELECT * FROM t WHERE id = $1", &[Type::INT4]),
        ("SELECT $1::regclass, $2::regtype", &[Type::REGCLASS, Type::REGTYPE]),
        ("SELECT generate_subscripts(indkey, $1::int) FROM pg_index WHERE indrelid = $2::oid", &[Type::INT4, Type::OID]),
        ("SELECT s FROM pg_index, generate_subscripts(indkey, $1) s", &[Type::INT4]),
        ("SELECT 1 FROM pg_class WHERE oid = ANY ($1::oid[]) AND relnamespace = $2", &[Type::OID_ARRAY, Type::OID]),
        ("SELECT pubname FROM pg_publication WHERE pubname = $1", &[Type::NAME]),
    ];
    for (sql, types) in table {
        assert_eq!(client.prepare(sql).await?.params(), types, "{sql}");
    }
    Ok(())
}

#[tokio::test]
async fn results_say_of_which_table_and_type_they_are() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int, what regclass)").await?;
    let oid: u32 = client.query_one("SELECT oid FROM pg_class WHERE relname = 't'", &[]).await?.get(0);
    let insert = client.prepare("INSERT INTO t VALUES (1, 't') RETURNING what, id + 1, pg_typeof(id)").await?;
    let told: Vec<_> = insert.columns().iter().map(|column| (column.table_oid(), column.column_id())).collect();
    assert_eq!(told, [(Some(oid), Some(2)), (None, None), (None, None)]);
    let select = client.prepare("SELECT what, pg_typeof(id), ARRAY[what] FROM t").await?;
    let types: Vec<_> = select.columns().iter().map(|column| column.type_().clone()).collect();
    assert_eq!(types, [Type::REGCLASS, Type::REGTYPE, Type::REGCLASS_ARRAY]);
    Ok(())
}

#[tokio::test]
async fn a_portal_is_a_cursor_to_statements() -> Result<()> {
    let quire = Quire::dev().await?;
    let mut raw = Raw::open(&quire).await?;
    let opened = [parse("", "SELECT generate_series(1, 5)"), bind("p", ""), execute("p", 1), sync()].concat();
    raw.ask(&query("BEGIN")).await?;
    assert_eq!(raw.ask(&opened).await?.0, "12DsZ");
    assert_eq!(raw.ask(&query("MOVE 1 IN p; FETCH 2 FROM p")).await?.0, "CTDDCZ");
    assert_eq!(raw.ask(&query("FETCH ALL FROM p; FETCH p; CLOSE p")).await?.0, "TDCTCCZ");
    assert_eq!(raw.ask(&query("FETCH p")).await?.1, ["34000"]);
    raw.ask(&query("ROLLBACK; BEGIN")).await?;
    raw.ask(&opened).await?;
    raw.ask(&query("SELECT 1 / 0")).await?;
    assert_eq!(raw.ask(&[execute("p", 1), sync()].concat()).await?.1, ["25P02"]);
    Ok(())
}
