//! Moves the sequences of serial and identity columns past the loaded ids, so that the next INSERT does not repeat one.

use anyhow::Result;
use quire_kit::task::wait;
use tokio_postgres::Client;

use super::plan::Plan;
use crate::connect::{explained, quoted};

/// Lists a table's integer columns, each with the sequence that it owns and with its default.
const COLUMNS: &str = "SELECT attname::text, pg_get_serial_sequence($1::text, attname::text), pg_get_expr(adbin, adrelid)
    FROM pg_catalog.pg_attribute LEFT JOIN pg_catalog.pg_attrdef ON adrelid = attrelid AND adnum = attnum
    WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped
      AND format_type(atttypid, NULL) IN ('smallint', 'integer', 'bigint') ORDER BY attnum";

/// Moves the sequences of the columns that the files have filled, and returns notes. The load has committed, so a failure is a note too.
pub(super) fn advance(client: &Client, plan: &Plan) -> Vec<String> {
    let columns = match wait(client.query(COLUMNS, &[&plan.table])) {
        Ok(columns) => columns,
        Err(error) => return vec![format!("the rows are loaded, but no sequence was moved past their ids: {:#}", explained(error))],
    };
    let mut notes = vec![];
    for row in columns {
        let (column, owned, default): (String, Option<String>, Option<String>) = (row.get(0), row.get(1), row.get(2));
        let sequence = default.as_deref().and_then(sequence_of_default).or(owned);
        let Some(sequence) = sequence.filter(|_| plan.fills(&column)) else { continue };
        match advance_one(client, &plan.table, &quoted(&column), &sequence) {
            Ok(None) => {}
            Ok(Some(id)) => notes.push(format!("the sequence {sequence} of column {column:?} is moved past {id}")),
            Err(error) => notes.push(format!(
                "the rows are loaded, but the sequence {sequence} of column {column:?} was not moved past their ids, so an INSERT may \
                 repeat one; setval() moves it: {error:#}"
            )),
        }
    }
    notes
}

/// Returns the sequence in a default such as `nextval('ids'::regclass)`, as the server has quoted it for SQL.
fn sequence_of_default(default: &str) -> Option<String> {
    let name = default.strip_prefix("nextval('")?.strip_suffix("'::regclass)")?;
    (!name.replace("''", "").contains('\'')).then(|| name.replace("''", "'"))
}

/// Sets a sequence to the column's last id in the sequence's direction and range, unless it is past that id. Returns the id if it was set.
fn advance_one(client: &Client, table: &str, column: &str, sequence: &str) -> Result<Option<i64>> {
    let sql = "SELECT seqincrement > 0, seqmin, seqmax, seqincrement, pg_has_role(relowner, 'USAGE')
               FROM pg_catalog.pg_sequence JOIN pg_catalog.pg_class c ON c.oid = seqrelid WHERE seqrelid = to_regclass($1::text)";
    let row = wait(client.query_one(sql, &[&sequence])).map_err(explained)?;
    let (ascends, min, max): (bool, i64, i64) = (row.get(0), row.get(1), row.get(2));
    let (last, before) = if ascends { ("max", "<") } else { ("min", ">") };
    let sql = format!("SELECT {last}({column})::bigint FROM {table} WHERE {column} BETWEEN $1::bigint AND $2::bigint");
    let id: Option<i64> = wait(client.query_one(&sql, &[&min, &max])).map_err(explained)?.get(0);
    let Some(id) = id else { return Ok(None) };
    let sql = format!(
        "SELECT setval($1::text::regclass, $2::bigint) FROM {sequence}
         WHERE last_value {before} $2::bigint OR last_value = $2::bigint AND NOT is_called"
    );
    let is_set = wait(client.query_opt(&sql, &[&sequence, &id])).map_err(explained)?.is_some();
    let (increment, is_owner): (i64, bool) = (row.get(3), row.get(4));
    // A node may have reserved loaded ids. Any ALTER ends its reservation, and unlike setval() it cannot undo a concurrent nextval().
    if !is_set && is_owner {
        wait(client.batch_execute(&format!("ALTER SEQUENCE {sequence} INCREMENT BY {increment}"))).map_err(explained)?;
    }
    Ok(is_set.then_some(id))
}
