//! The spellings that stand in a syntax tree for what sqlparser does not parse. quire-sql's `syntax` writes them, and the binder reads
//! them. Stored definitions have some of them, so a mark never changes.

/// `f(VARIADIC a)` is an argument of this name.
pub const VARIADIC: &str = "quire:variadic";
/// `(row).*` is a field of this name.
pub const ALL_FIELDS: &str = "quire:all";

/// `FETCH FIRST (n) ROWS WITH TIES` is a LIMIT that calls this function with `n`.
pub const WITH_TIES: &str = "quire_term";
/// `FOR NO KEY UPDATE OF t` is `FOR UPDATE OF mark.t`, and `FOR KEY SHARE` is `FOR SHARE OF mark`.
pub const KEY_LOCK: &str = "quire:key";
/// The first key of GROUP BY DISTINCT is a column of this name.
pub const DISTINCT_SETS: &str = "quire:distinct";
/// `USING (a) AS j` is `USING (a, mark, j)`.
pub const USING_ALIAS: &str = "quire:alias";
/// `ROWS FROM (f(), g())` is a call of this function.
pub const ROWS_FROM: &str = "quire:rows from";
/// Within ROWS FROM, `f() AS (a int)` is `mark(f(), a => NULL::int)`.
pub const DEFINITION_LIST: &str = "quire:columns";
/// `SEARCH DEPTH FIRST BY a SET o` is the next WITH query: `mark (a, o) AS (VALUES (NULL))`.
pub const DEPTH_FIRST: &str = "quire:depth first";
/// SEARCH BREADTH FIRST, in the form of [`DEPTH_FIRST`].
pub const BREADTH_FIRST: &str = "quire:breadth first";
/// `CYCLE a SET c TO 1 DEFAULT 0 USING p` is the next WITH query: `mark (a, c, p) AS (VALUES (1, 0))`.
pub const CYCLE: &str = "quire:cycle";

/// `SET a[1][2] = v` is `SET a = mark(1, 2, v)`.
pub const PART: &str = "quire_part";
/// `SET a[1:][:2] = v` is `SET a = mark('l--u', 1, 2, v)`: the text has a letter for each bound that is given.
pub const SLICE: &str = "quire_slice";
/// INSERT's column `a[1]` is `a."mark quire_part(1"`, without the blank: the call of [`PART`] or [`SLICE`] up to its value.
pub const INSERTED_PART: &str = "quire:part:";
/// OVERRIDING SYSTEM VALUE is INSERT's `PARTITION ('mark')`, or without a list of columns its alias.
pub const OVERRIDING_SYSTEM: &str = "quire:overriding_system";
/// OVERRIDING USER VALUE, in the form of [`OVERRIDING_SYSTEM`].
pub const OVERRIDING_USER: &str = "quire:overriding_user";
/// An expression in the target of ON CONFLICT is a column whose name is this prefix and the expression's text.
pub const CONFLICT_KEY: &str = "quire:key ";
/// The WHERE of that target is one more column, whose name is this prefix and the condition's text.
pub const CONFLICT_WHERE: &str = "quire:where ";
/// MERGE's DO NOTHING updates or inserts a column of this name.
pub const DO_NOTHING: &str = "quire:nothing";
/// MERGE's INSERT DEFAULT VALUES inserts a column of this name.
pub const DEFAULT_VALUES: &str = "quire:default values";
/// `CURRENT OF c` is `mark('c')`.
pub const CURRENT_OF: &str = "quire_current_of";
/// The body `RETURN x` is stored as a SELECT whose one column has this name.
pub const RETURNED: &str = "quire:return";
