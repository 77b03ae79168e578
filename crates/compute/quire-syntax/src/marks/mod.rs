//! The marks: spellings that carry, through sqlparser's tree, the meaning of syntax that sqlparser lacks. Stored definitions contain
//! marks, so a mark is also the one form of some syntax that sqlparser has.
//!
//! This file lists every mark with the function that writes it into the tokens and the function that reads it from the tree. Other crates
//! call the readers and never see a spelling. Stored definitions contain some marks, so a spelling never changes.
//!
//! Two marks have no constant, because they borrow syntax that PostgreSQL does not allow in their place:
//!
//! - `ONLY t` is `t WITH ORDINALITY`. Written by `rewrite::only::rewrite` and [`print_only`], read by [`is_only`].
//! - DEFERRABLE is `ISOLATION LEVEL SNAPSHOT`, and NOT DEFERRABLE is that level twice. Written by `rewrite::deferrable`, read by
//!   [`deferrable`].

mod changes;
mod definitions;
mod queries;
mod sql_json;

pub use changes::*;
pub use definitions::*;
pub use queries::*;
pub use sql_json::*;
use sqlparser::ast::DataType;

// Marks in queries and expressions.

/// The argument name that stands for VARIADIC: `f(VARIADIC a)` is `f(mark => a)`. Written by `rewrite::expressions` and [`print_variadic`],
/// read by [`is_variadic`].
pub(crate) const VARIADIC: &str = "quire:variadic";
/// The placeholder field name to which the star of `(row).*` is rewritten, since sqlparser lacks that syntax. Written by
/// `rewrite::expressions`, read by [`is_all_fields`].
pub(crate) const ALL_FIELDS: &str = "quire:all";
/// The function name that stands for WITH TIES: `FETCH FIRST (n) ROWS WITH TIES` is `LIMIT mark(n)`. Written by `rewrite::expressions` and
/// [`print_limit_with_ties`], read by [`limit_count`].
pub(crate) const WITH_TIES: &str = "quire_term";
/// The function name that carries ESCAPE with any expression: `LIKE p ESCAPE e` is `LIKE mark(p, e)`. Written by
/// `dialect::escaped_pattern`, read by [`pattern_and_escape`].
pub(crate) const ESCAPED: &str = "quire:escape";
/// The function name that carries REPEATABLE with any expression: `TABLESAMPLE m (p) REPEATABLE (s)` is `TABLESAMPLE m (mark(p, s))`. Written
/// by `rewrite::queries::sample`, read by [`percentage_and_seed`].
pub(crate) const SEEDED: &str = "quire:repeatable";
/// The qualifier that weakens a row lock: `FOR NO KEY UPDATE OF t` is `FOR UPDATE OF mark.t`, and `FOR KEY SHARE` is `FOR SHARE OF mark`.
/// Written by `rewrite::locking::rewrite` and [`print_key_lock`], read by [`row_lock`].
pub(crate) const KEY_LOCK: &str = "quire:key";
/// The column name that stands for DISTINCT: `GROUP BY DISTINCT a` is `GROUP BY mark, a`. Written by `rewrite::queries::set_quantifier`,
/// read by [`grouping_keys`].
pub(crate) const DISTINCT_SETS: &str = "quire:distinct";
/// The placeholder column name that carries the alias of a USING list through sqlparser: `USING (a) AS j` becomes `USING (a, placeholder,
/// j)`. Written by `rewrite::queries::using_alias`, read by [`using_columns`].
pub(crate) const USING_ALIAS: &str = "quire:alias";
/// The placeholder function name that carries ROWS FROM through sqlparser: `ROWS FROM (f(), g())` becomes `placeholder(f(), g())`. Written
/// by `rewrite::queries::rows_from`, read by [`is_rows_from`].
pub(crate) const ROWS_FROM: &str = "quire:rows from";
/// The function name that carries a column definition list within ROWS FROM: `f() AS (a int)` is `mark(f(), a => NULL::int)`. Written by
/// `rewrite::queries::definition_list`, read by [`rows_from_function`].
pub(crate) const DEFINITION_LIST: &str = "quire:columns";
/// The name of the extra WITH query that stands for `SEARCH DEPTH FIRST BY a SET o`: `mark (a, o) AS (VALUES (NULL))`. Written by
/// `rewrite::queries::search`, read by [`traversal`].
pub(crate) const DEPTH_FIRST: &str = "quire:depth first";
/// The placeholder name of the extra WITH query that carries `SEARCH BREADTH FIRST BY a SET o` through sqlparser, as `placeholder (a, o) AS
/// (VALUES (NULL))`. Written by `rewrite::queries::search`, read by [`traversal`].
pub(crate) const BREADTH_FIRST: &str = "quire:breadth first";
/// The name of the extra WITH query that stands for `CYCLE a SET c TO 1 DEFAULT 0 USING p`: `mark (a, c, p) AS (VALUES (1, 0))`. Written by
/// `rewrite::queries::cycle`, read by [`traversal`].
pub(crate) const CYCLE: &str = "quire:cycle";
/// The schema that turns a keyword into a function's name: `x AT LOCAL` is `mark.timezone(x)`, and a construct of SQL/JSON is a call such as
/// `mark.json_value(…)` with a row for each of its parts. Written by the dialect, read by [`at_local`] and [`json_function`].
pub(crate) const KEYWORDS: &str = "quire:keywords";
/// The function name that makes the arguments of JSON_TABLE an expression, which the dialect can parse: `JSON_TABLE(…)` is `mark(mark(…))`.
/// Written by `rewrite::queries::json_table`, read by [`is_json_table`].
pub(crate) const JSON_TABLE: &str = "quire:json table";

// Marks in INSERT, UPDATE, DELETE and MERGE.

/// The placeholder function name that carries an assignment to an array element through sqlparser: `SET a[1][2] = v` becomes `SET a =
/// placeholder(1, 2, v)`. Written by `rewrite::subscripts::rewrite_assignment`, read by [`assigned_subscripts`].
pub(crate) const PART: &str = "quire_part";
/// The function name that stands for an assignment to a slice: `SET a[1:][:2] = v` is `SET a = mark('l--u', 1, 2, v)`. The string has a
/// letter for each given bound. Written by `rewrite::subscripts::rewrite_assignment`, read by [`assigned_subscripts`].
pub(crate) const SLICE: &str = "quire_slice";
/// The name prefix that carries subscripts in a column list: `a[1]` is `a."<mark>quire_part(1"`, the call of [`PART`] or [`SLICE`] up to
/// its value. Written by `rewrite::subscripts::inserted`, read by [`inserted_subscripts`].
pub(crate) const INSERTED_PART: &str = "quire:part:";
/// The text that stands for OVERRIDING SYSTEM VALUE: `PARTITION ('mark')` after a column list, or else the table's alias. Written by
/// `rewrite::overriding::rewrite`, read by [`overriding`]. In a MERGE it ends the column list, and [`merge_columns`] reads it.
pub(crate) const OVERRIDING_SYSTEM: &str = "quire:overriding_system";
/// The text that stands for OVERRIDING USER VALUE: `PARTITION ('mark')` after a column list, or else the table's alias. Written by
/// `rewrite::overriding::rewrite`, read by [`overriding`]. In a MERGE it ends the column list, and [`merge_columns`] reads it.
pub(crate) const OVERRIDING_USER: &str = "quire:overriding_user";
/// The prefix of a column name that carries the text of an expression in the target of ON CONFLICT. Written by
/// `rewrite::conflict_target::rewrite`, read by [`conflict_element`].
pub(crate) const CONFLICT_KEY: &str = "quire:key ";
/// The prefix of a column name that carries the text of the WHERE in the target of ON CONFLICT. Written by
/// `rewrite::conflict_target::rewrite`, read by [`conflict_element`].
pub(crate) const CONFLICT_WHERE: &str = "quire:where ";
/// The placeholder column name that carries MERGE's DO NOTHING through sqlparser, in an UPDATE or INSERT action. Written by
/// `rewrite::merge_actions::rewrite`, read by [`is_do_nothing`].
pub(crate) const DO_NOTHING: &str = "quire:nothing";
/// The column name that stands for DEFAULT VALUES in MERGE's INSERT action. Written by `rewrite::merge_actions::rewrite`, read by
/// [`is_default_values`].
pub(crate) const DEFAULT_VALUES: &str = "quire:default values";
/// The qualifier that carries the options of RETURNING as its first items: `RETURNING WITH (OLD AS o) a` is `RETURNING mark.OLD AS o, a`.
/// Written by `rewrite::queries::returning_options`, read by [`returning_option`].
pub(crate) const RETURNING_OPTION: &str = "quire:returning";
/// The function name that stands for CURRENT OF: `WHERE CURRENT OF c` is `WHERE mark('c')`. Written by `rewrite::current_of::rewrite`, read
/// by [`current_of`].
pub(crate) const CURRENT_OF: &str = "quire_current_of";

// Marks in definitions.

/// The placeholder column name that carries the collation of ALTER COLUMN through sqlparser: `TYPE t COLLATE c USING e` becomes `TYPE t
/// USING (placeholder COLLATE c, e)`. Written by `rewrite::collations::rewrite_type_collation`, read by [`collation_and_using`].
pub(crate) const RETYPED: &str = "quire:retyped";
/// The alias that stands for WITH NO DATA: `AS query WITH NO DATA` is `AS SELECT * FROM (query) AS mark LIMIT 0`. Written by
/// `rewrite::create_table_as::with_data`, read by [`whole_query`].
pub(crate) const NO_DATA: &str = "quire:source";
/// The column name that stands for the EXECUTE of CREATE TABLE AS: `AS EXECUTE p(a)` is `AS VALUES (mark, "p", a)`. Written by
/// `rewrite::create_table_as::executed`, read by [`executed_in`].
pub(crate) const EXECUTED: &str = "quire:execute";
/// The placeholder column name that carries the column list of a foreign key's SET action through sqlparser: `REFERENCES t (a) ON DELETE
/// SET NULL (b)` becomes `REFERENCES t (a, "quire:set", b) ON DELETE SET NULL`. Written by `rewrite::foreign_keys::move_list`, read by
/// [`referenced_and_set`].
pub(crate) const SET_COLUMNS: &str = "quire:set";
/// The prefix of a constraint name that carries SEQUENCE NAME: `GENERATED … AS IDENTITY (SEQUENCE NAME s)` is `CONSTRAINT "<mark>s"
/// GENERATED … AS IDENTITY ()`. Written by `rewrite::identity::mark_sequence_names`, read by [`sequence_name`].
pub(crate) const SEQUENCE_NAME: &str = "quire:sequence ";
/// The prefix of a name that carries a NOT NULL table constraint: `NOT NULL a` is `CHECK ("<mark>a")`. Written by
/// `rewrite::table_constraints`, read by [`not_null`].
pub(crate) const NOT_NULL: &str = "quire:not null ";
/// The prefix of a name that carries NOT NULL … NO INHERIT: `NOT NULL a NO INHERIT` is `CHECK ("<mark>a")`. Among a column's options the
/// mark stands alone. Written by `rewrite::table_constraints` and `dialect::uninherited_not_null`, read by [`not_null`].
pub(crate) const OWN_NOT_NULL: &str = "quire:own not null ";
/// The name that marks CHECK … NO INHERIT: `CHECK (c) NO INHERIT` is `CHECK (("<mark>", c))`. Written by `rewrite::table_constraints` and
/// `dialect::uninherited_check`, read by [`condition_and_no_inherit`].
pub(crate) const OWN_CHECK: &str = "quire:own check";
/// The qualifier that carries the collation of an index key as an operator class: `(a COLLATE c ops)` is `(a mark.c.ops)`. Written by
/// `rewrite::indexes::collations`, read by [`collation_and_class`].
pub(crate) const COLLATED: &str = "quire:collated";
/// The qualifier that carries a schema-qualified collation of an index key: `(a COLLATE s.c ops)` is `(a mark.s.c.ops)`. Written by
/// `rewrite::indexes::collations`, read by [`collation_and_class`].
pub(crate) const COLLATED_IN: &str = "quire:collated in";
/// The placeholder schema name that carries the ONLY of CREATE INDEX through sqlparser: `INDEX i ON ONLY t` becomes `INDEX "quire:only".i
/// ON t`. Written by `rewrite::indexes::create_index`, read by [`only_index_name`].
pub(crate) const INDEX_ON_ONLY: &str = "quire:only";
/// The type given to a column that CREATE TABLE AS lists without a type. PostgreSQL has no such type. Written by
/// `rewrite::create_table_as::rewrite`, read by [`is_untyped`].
pub(crate) const UNTYPED: DataType = DataType::TinyBlob;
/// The placeholder column name that carries CREATE TABLE's LIKE through sqlparser: `LIKE t INCLUDING INDEXES` becomes `placeholder INT
/// DEFAULT 'INDEXES' REFERENCES t`. Written by `rewrite::like::rewrite`, read by [`like_source`].
pub(crate) const LIKE: &str = "quire:like";
/// The placeholder function name that carries INCLUDE through sqlparser: `UNIQUE (a) INCLUDE (b)` becomes `UNIQUE (a, placeholder(b))`.
/// Written by `statements::storage_clauses::of_element`, read by [`key_and_included`].
pub(crate) const INCLUDED: &str = "quire:included";
/// The column name that stands for a function body's RETURN: `RETURN x` is stored as `SELECT x AS mark`. Written by `create` in
/// `statements::routine_parser`, read by [`is_return_value`].
pub(crate) const RETURNED: &str = "quire:return";
