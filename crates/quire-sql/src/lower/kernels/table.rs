//! The one table from a signature, of a function or of an operator's function, to its kernel.
//!
//! A signature needs no row if quire-functions has a function of its name, if it is a cast, or if [`crate::lower::expr`] computes its operator.

use std::collections::HashMap;
use std::sync::{LazyLock, OnceLock};

use quire_binder::builtins::{self, FunctionKind, Operator, Signature};
use quire_binder::{Result, Type};
use quire_functions::functions::scalar_function;

use super::aggregates::Aggregation as A;
use super::special;
use crate::lower::{Lowering, Value};
use Kernel::*;

/// How a signature is computed. A name is that of a function in the session's registry.
#[derive(Clone, Copy)]
pub(super) enum Kernel {
    Missing,
    /// The function of the signature's own name.
    Same,
    Named(&'static str),
    /// A function of the two arguments in the other order.
    Swapped(&'static str),
    /// A function of the arguments, each cast to `text`.
    OfTexts(&'static str),
    /// A function that compares the elements of arrays.
    Searching(&'static str),
    /// An expression over `$1`, `$2` and so on.
    Sql(&'static str),
    /// Lowers the call from the function's name, its arguments and its type.
    Rust(fn(&mut Lowering<'_>, &str, Vec<Value>, Type) -> Result<Value>),
    /// A set of records, by one function for each column.
    Columns(&'static [&'static str]),
    /// A record, or a set of records, from JSON objects.
    JsonRecords,
    Cast,
    Operation(&'static Operator),
    Aggregate(A),
    Window,
}

/// Patterns are separated by blanks. A pattern is `name` or `name(type,type)`, in which `*` stands for any text. The first match counts.
#[rustfmt::skip]
const KERNELS: &[(&str, Kernel)] = &[
    ("ts_headline(*json*) hstore(record) like_escape(bytea*) unnest(tsvector) *(*xml*) xml* *(*pg_lsn*) pg_lsn", Missing),
    // Any type
    ("pg_typeof", Rust(special::type_of)),
    ("text", Cast),
    ("quire_try_cast", Rust(super::foreign::try_cast)),
    ("enum_eq", Sql("$1 = $2")),
    ("enum_ne", Sql("$1 <> $2")),
    ("nvl ifnull", Sql("coalesce($1, $2)")),
    ("*larger", Sql("CASE WHEN $1 > $2 THEN $1 WHEN $1 <= $2 THEN $2 END")),
    ("*smaller", Sql("CASE WHEN $1 < $2 THEN $1 WHEN $1 >= $2 THEN $2 END")),
    ("booland_statefunc", Sql("($1::int4 & $2::int4)::bool")),
    ("boolor_statefunc", Sql("($1::int4 | $2::int4)::bool")),
    // Numbers
    ("pi random", Same),
    ("abs(numeric) sign(numeric) ceil*(numeric) floor(numeric) round(numeric*) trunc(numeric*)", Rust(special::rounding)),
    ("int*abs float*abs numeric_abs", Named("abs")),
    ("dpow numeric_power", Named("power")),
    ("dsqrt numeric_sqrt", Named("sqrt")),
    ("dcbrt", Named("cbrt")),
    ("dexp numeric_exp", Named("exp")),
    ("dlog1 numeric_ln", Named("ln")),
    ("dlog10 numeric_log", Named("log")),
    ("dround", Named("round")),
    ("dtrunc", Named("trunc")),
    ("numeric_div_trunc", Named("div")),
    ("int4inc int8inc numeric_inc", Sql("$1 + 1")),
    ("int8dec", Sql("$1 - 1")),
    ("cash_pl", Named("quire_money_add")),
    ("cash_mi", Named("quire_money_subtract")),
    ("cash_mul_*", Named("quire_money_multiply")),
    ("*_mul_cash", Swapped("quire_money_multiply")),
    ("cash_div_*", Named("quire_money_divide")),
    // Bits and bytes
    ("int*and bitand macaddr*_and", Named("quire_and_bits")),
    ("int*xor bitxor", Named("quire_xor_bits")),
    ("int*or bitor macaddr*_or", Named("quire_or_bits")),
    ("int*not bitnot inetnot macaddr*_not", Named("quire_not_bits")),
    ("int*shl", Named("quire_bits_left")),
    ("int*shr", Named("quire_bits_right")),
    ("bitshiftleft", Named("quire_shift_bits")),
    ("bitshiftright", Sql("$1 << (- $2)")),
    ("bitcat", Named("quire_join_bits")),
    ("position(bytea,bytea)", Named("quire_bytea_position")),
    ("btrim(bytea,bytea)", Named("quire_bytea_btrim")),
    ("ltrim(bytea,bytea)", Named("quire_bytea_ltrim")),
    ("rtrim(bytea,bytea)", Named("quire_bytea_rtrim")),
    ("length(bytea,name)", Sql("length(convert_from($1, $2))")),
    ("convert", Sql("convert_to(convert_from($1, $2), $3)")),
    // citext
    ("regexp_*(citext,*)", Rust(special::ignoring_case)),
    ("strpos(citext,*)", Sql("strpos(lower($1::text), lower($2::text))")),
    ("replace(citext,*)", Named("quire_citext_replace")),
    ("split_part(citext,*)", Named("quire_citext_split_part")),
    ("translate(citext,*)", Sql("translate(translate($1::text, lower($2::text), $3), upper($2::text), $3)")),
    // Text
    ("ascii btrim initcap left ltrim reverse right rtrim starts_with strpos", Same),
    ("position", Named("strpos")),
    ("length(bpchar) char_length character_length textlen", OfTexts("length")),
    ("textcat textanycat anytextcat", OfTexts("quire_concatenate")),
    ("quote_literal", OfTexts("quote_literal")),
    ("quote_nullable", OfTexts("quote_nullable")),
    ("nameconcatoid", Sql("left($1::text, 62 - length($2::text)) || '_' || $2::text")),
    ("*_pattern_lt enum_lt", Sql("$1 < $2")),
    ("*_pattern_le enum_le", Sql("$1 <= $2")),
    ("*_pattern_gt enum_gt", Sql("$1 > $2")),
    ("*_pattern_ge enum_ge", Sql("$1 >= $2")),
    ("like", Sql("$1 LIKE $2")),
    ("notlike", Sql("$1 NOT LIKE $2")),
    ("like_escape", Named("quire_like_pattern")),
    ("similar_to_escape(text)", Sql("similar_to_escape($1, chr(92))")),
    ("similar_to_escape", Named("quire_similar_pattern")),
    ("similar_escape", Sql("similar_to_escape($1, coalesce($2, chr(92)))")),
    ("*icregexeq", Named("quire_regex_imatch")),
    ("*regexeq", Named("quire_regex_match")),
    ("*icregexne", Sql("NOT ($1 ~* $2)")),
    ("*regexne", Sql("NOT ($1 ~ $2)")),
    ("unaccent(regdictionary,text)", Named("quire_unaccent_by")),
    ("pg_collation_for", Rust(special::collation_for)),
    ("quire_collated_greatest quire_collated_least", Rust(special::collated_choice)),
    ("quire_min_by quire_max_by", Aggregate(A::Extreme)),
    // ltree, fuzzystrmatch and tablefunc
    ("text2ltree ltree2text", Cast),
    ("ltree_cmp", Sql("($1 > $2)::int4 - ($1 < $2)::int4")),
    ("ltree_addtext", Sql("ltree_addltree($1, text2ltree($2))")),
    ("ltree_textadd", Sql("ltree_addltree(text2ltree($1), $2)")),
    ("_ltree_isparent", Named("ltree_isparent")),
    ("_ltree_r_isparent", Swapped("ltree_isparent")),
    ("_ltree_risparent", Named("ltree_risparent")),
    ("_ltree_r_risparent", Swapped("ltree_risparent")),
    ("_ltq_regex *lt_q_regex", Named("ltq_regex")),
    ("*ltq_rregex *lt_q_rregex", Swapped("ltq_regex")),
    ("_ltxtq_exec", Named("ltxtq_exec")),
    ("*ltxtq_rexec", Swapped("ltxtq_exec")),
    ("text_soundex", Named("soundex")),
    // The binder turns these into calls that the session serves, wherever a statement may run queries.
    ("crosstab* connectby", Rust(|_, name, _, _| Err(crate::SqlError::unsupported(format!("{name} in this place"))))),

    // Text search and trigrams
    ("to_tsvector json*_to_tsvector *to_tsquery ts_headline", Rust(super::text_search::configured)),
    ("get_current_ts_config", Rust(super::text_search::current_config)),
    ("ts_token_type", Columns(&["quire_token_numbers", "quire_token_aliases", "quire_token_descriptions"])),
    ("ts_match_qv", Swapped("ts_match_vq")),
    ("ts_match_tq", Sql("to_tsvector($1) @@ $2")),
    ("ts_match_tt", Sql("to_tsvector($1) @@ plainto_tsquery($2)")),
    ("*similarity_op *word_similarity_commutator_op", Rust(super::trigrams::similar)),
    ("set_limit", Sql("CASE WHEN $1 IS NOT NULL THEN set_config('pg_trgm.similarity_threshold', $1::text, false)::float4 END")),
    ("show_limit", Sql("current_setting('pg_trgm.similarity_threshold')::float4")),
    ("similarity_dist", Named("quire_text_distance")),
    ("word_similarity_dist_op", Named("quire_word_distance")),
    ("word_similarity_dist_commutator_op", Swapped("quire_word_distance")),
    ("strict_word_similarity_dist_op", Named("quire_strict_word_distance")),
    ("strict_word_similarity_dist_commutator_op", Swapped("quire_strict_word_distance")),
    // Dates and times
    ("now current_date current_time current_timestamp localtime localtimestamp statement_timestamp transaction_timestamp", Same),
    ("extract", Rust(special::extract)),
    ("date_part(text,date)", Sql("date_part($1, $2::timestamp)")),
    ("date_pli", Named("quire_later_day")),
    ("integer_pl_date", Swapped("quire_later_day")),
    ("date_mii", Named("quire_earlier_day")),
    ("date_mi timestamp_mi timestamptz_mi", Named("quire_timestamp_subtract")),
    ("datetime_pl datetimetz_pl timestamp(date,time) timestamptz(date,time*)", Named("quire_at_time")),
    ("timedate_pl timetzdate_pl", Swapped("quire_at_time")),
    ("timestamptz_pl_interval", Named("quire_moment_plus")),
    ("timestamptz_mi_interval", Named("quire_moment_minus")),
    ("timetz_pl_interval", Named("quire_timetz_plus")),
    ("timetz_mi_interval", Sql("$1 + (- $2)")),
    ("*_pl_interval interval_pl", Named("quire_moved")),
    ("*_mi_interval interval_mi", Named("quire_moved_back")),
    ("interval_pl_*", Sql("$2 + $1")),
    ("time_mi_time", Sql("$1::interval - $2::interval")),
    ("interval_um", Named("quire_interval_negate")),
    ("interval_mul", Named("quire_interval_multiply")),
    ("mul_d_interval", Swapped("quire_interval_multiply")),
    ("interval_div", Named("quire_interval_divide")),
    ("overlaps(time,interval,*)", Sql("($1, $1 + $2) OVERLAPS ($3, $4)")),
    ("overlaps(time,*,interval)", Sql("($1, $2) OVERLAPS ($3, $3 + $4)")),
    // Network addresses
    ("network_sub", Named("quire_subnet")),
    ("network_sup", Swapped("quire_subnet")),
    ("network_subeq", Named("quire_subnet_or_equal")),
    ("network_supeq", Swapped("quire_subnet_or_equal")),
    ("network_overlap", Named("quire_networks_meet")),
    ("inetpl", Named("quire_address_plus")),
    ("int8pl_inet", Swapped("quire_address_plus")),
    ("inetmi inetmi_int8", Named("quire_address_minus")),
    ("inetand", Named("quire_address_and")),
    ("inetor", Named("quire_address_or")),
    // Arrays
    ("array_append array_prepend array_cat array_remove array_replace array_fill", Rust(special::changed_array)),
    ("array_position", Searching("array_position")),
    ("array_positions", Searching("array_positions")),
    ("arrayoverlap", Searching("quire_array_overlaps")),
    ("arraycontains", Searching("quire_array_contains")),
    ("arraycontained", Sql("$2 @> $1")),
    ("unnest(anyarray)", Named("quire_elements")),
    ("_pg_expandarray", Columns(&["quire_elements", "quire_ordinals"])),
    ("range(int8)", Sql("generate_series(0, $1 - 1)")),
    ("range(int8,int8)", Sql("generate_series($1, $2 - 1)")),
    ("range", Sql("generate_series($1, $2 - sign($3)::int8, $3)")),
    // Ranges and multiranges
    ("*multirange(_*)", Rust(special::multirange)),
    ("unnest(anymultirange)", Named("quire_ranges_of")),
    ("*range_contains_elem elem_contained_by_*range", Rust(special::range_has_element)),
    ("*range_contains*", Named("quire_range_contains")),
    ("*range_contained_by*", Swapped("quire_range_contains")),
    ("*range_overlaps*", Named("quire_range_overlaps")),
    ("*range_before*", Named("quire_range_before")),
    ("*range_after*", Swapped("quire_range_before")),
    ("*range_overleft*", Named("quire_range_not_right")),
    ("*range_overright*", Named("quire_range_not_left")),
    ("*range_adjacent*", Named("quire_range_adjacent")),
    ("*range_union", Named("quire_range_union")),
    ("*range_intersect", Named("quire_range_common")),
    ("*range_minus", Named("quire_range_difference")),
    // Documents
    ("json*_object_field json*_array_element", Named("quire_json_get")),
    ("json*_object_field_text json*_array_element_text", Named("quire_json_get_text")),
    ("json*_extract_path", Named("quire_json_path")),
    ("json*_extract_path_text", Named("quire_json_path_text")),
    ("jsonb_contains", Named("quire_jsonb_contains")),
    ("jsonb_contained", Swapped("quire_jsonb_contains")),
    ("jsonb_exists", Named("quire_jsonb_has")),
    ("jsonb_exists_any", Named("quire_jsonb_has_any")),
    ("jsonb_exists_all", Named("quire_jsonb_has_all")),
    ("jsonb_concat", Named("quire_jsonb_concat")),
    ("jsonb_delete", Named("quire_jsonb_delete")),
    ("jsonb_delete_path", Named("quire_jsonb_delete_path")),
    ("jsonb_path_exists_opr", Named("quire_jsonb_path_exists")),
    ("jsonb_path_match_opr", Named("quire_jsonb_path_match")),
    ("json_each", Columns(&["quire_rows_of_json_each_key", "quire_rows_of_json_each_value"])),
    ("json_each_text", Columns(&["quire_rows_of_json_each_text_key", "quire_rows_of_json_each_text_value"])),
    ("jsonb_each", Columns(&["quire_rows_of_jsonb_each_key", "quire_rows_of_jsonb_each_value"])),
    ("jsonb_each_text", Columns(&["quire_rows_of_jsonb_each_text_key", "quire_rows_of_jsonb_each_text_value"])),
    ("populate_record", Sql("pg_catalog.json_populate_record($1, $2::json)")),
    ("each", Columns(&["quire_rows_of_each_key", "quire_rows_of_each_value"])),
    ("json*_to_record* json*_populate_record*", JsonRecords),
    // The session
    ("current_database current_schema current_schemas current_setting current_user session_user set_config version quire_*", Same),
    ("currval lastval nextval setval pg_get_serial_sequence pg_sequence_last_value pg_advisory_* pg_try_advisory_*", Same),
    ("inet_client_* inet_server_* pg_backend_pid pg_client_encoding pg_conf_load_time pg_postmaster_start_time pg_is_in_recovery", Same),
    ("pg_notify pg_listening_channels pg_notification_queue_usage pg_trigger_depth pg_export_snapshot pg_current_xact_id txid_current", Same),
    ("pg_cancel_backend pg_terminate_backend pg_*blocking_pids pg_isolation_test_session_is_blocked", Same),
    ("pg_stat_clear_snapshot pg_stat_force_next_flush pg_stat_get_numscans pg_stat_reset pg_stat_statements_reset", Same),
    ("pg_sleep*", Named("pg_sleep")),
    ("getpgusername", Named("current_user")),
    // Transaction ids do not wrap around here, so none grows old.
    ("age(xid) mxid_age", Sql("CASE WHEN $1 IS NOT NULL THEN 0 END")),
    // The catalogs
    ("pg_size_pretty(numeric)", Sql("pg_size_pretty($1::int8)")),
    ("pg_database_size pg_indexes_size pg_relation_size pg_table_size pg_total_relation_size pg_size_pretty pg_relation_filepath", Same),
    ("acldefault has_*_privilege pg_has_role pg_get_userbyid row_security_active pg_*_is_visible pg_*_is_updatable", Same),
    ("format_type *_description pg_get_*def pg_get_expr pg_get_function_* pg_get_statisticsobjdef_* pg_partition_root", Same),
    ("to_regclass to_regnamespace to_regproc to_regprocedure to_regrole to_regtype pg_my_temp_schema pg_is_other_temp_schema", Same),
    ("getdatabaseencoding pg_char_to_encoding pg_encoding_to_char pg_tablespace_location", Same),
    ("pg_index_column_has_property pg_relation_is_publishable", Same),
    ("oidvectortypes", Sql("array_to_string($1::oid[]::regtype[], ', ')")),
    ("pg_partition_ancestors", Named("quire_partition_ancestors")),
    ("pg_partition_tree", Columns(&["quire_partition_tables", "quire_partition_parents", "quire_partition_leaves", "quire_partition_levels"])),
    ("aclexplode", Columns(&["quire_acl_grantor", "quire_acl_grantee", "quire_acl_privilege_type", "quire_acl_is_grantable"])),
    ("pg_options_to_table", Columns(&["quire_option_name", "quire_option_value"])),
    ("pg_get_keywords", Rust(special::keywords)),
    // Aggregates
    ("count", Aggregate(A::Count)),
    ("sum(money) bit_and bit_or bit_xor bool_and bool_or every stddev* var_* variance corr covar_* regr_*", Aggregate(A::Registered)),
    ("sum(interval) avg(interval)", Aggregate(A::IntervalSum)),
    ("sum avg", Aggregate(A::Sum)),
    ("min max", Aggregate(A::Extreme)),
    ("array_agg", Aggregate(A::Gathered { each: None, all: None })),
    ("json_agg", Aggregate(A::Gathered { each: Some(("quire_json_item", Type::JSON)), all: Some("quire_json_list") })),
    ("jsonb_agg", Aggregate(A::Gathered { each: Some(("to_jsonb", Type::JSONB)), all: Some("quire_jsonb_list") })),
    ("json_object_agg", Aggregate(A::Gathered { each: Some(("quire_json_member", Type::TEXT)), all: Some("quire_json_object") })),
    ("jsonb_object_agg", Aggregate(A::Gathered { each: Some(("quire_json_member", Type::TEXT)), all: Some("quire_jsonb_object") })),
    ("range_agg", Aggregate(A::Gathered { each: None, all: Some("quire_range_agg") })),
    ("range_intersect_agg", Aggregate(A::Gathered { each: None, all: Some("quire_range_intersect_agg") })),
    ("string_agg", Aggregate(A::Joined)),
    ("mode percentile_cont percentile_disc", Aggregate(A::OrderedSet)),
    ("*rank(any) cume_dist(any)", Aggregate(A::Hypothetical)),
];

/// The table is searched once for each signature that is used.
pub(super) fn kernel_of(signature: &'static Signature) -> Kernel {
    static FOUND: LazyLock<HashMap<&Signature, OnceLock<Kernel>>> =
        LazyLock::new(|| builtins::functions().iter().map(|signature| (signature, OnceLock::new())).collect());
    *FOUND[signature].get_or_init(|| search(signature))
}

fn search(signature: &'static Signature) -> Kernel {
    let (name, spelled) = (signature.name, spelled(signature));
    let is_meant = |pattern: &str| is_match(pattern, if pattern.contains('(') { &spelled } else { name });
    if let Some((_, kernel)) = KERNELS.iter().find(|(patterns, _)| patterns.split(' ').any(is_meant)) {
        return *kernel;
    }
    let own = if signature.returns_set { scalar_function(&format!("quire_rows_of_{name}")) } else { scalar_function(name) };
    match own {
        _ if signature.kind == FunctionKind::Window => Window,
        Some(function) => Named(function.name()),
        None if signature.arguments.len() == 1 && name == type_name(signature.result) => Cast,
        None => {
            builtins::operators().iter().find(|operator| operator.function == signature && is_native(operator)).map_or(Missing, Operation)
        }
    }
}

/// Comparisons, LIKE and the arithmetic of numbers stay DataFusion's operators where they can, so that scans can prune by them.
fn is_native(operator: &Operator) -> bool {
    match operator.name {
        "+" | "-" | "*" | "/" | "%" => operator.operands.iter().all(|ty| ty.is_number()),
        name => name.contains("~~") || matches!(name, "=" | "<>" | "<" | "<=" | ">" | ">="),
    }
}

fn type_name(ty: Type) -> &'static str {
    builtins::type_info(ty.oid).map_or("", |info| info.name)
}

/// `name(type,type)`, with the names of `pg_type`.
pub(super) fn spelled(signature: &Signature) -> String {
    format!("{}({})", signature.name, signature.arguments.iter().map(|ty| type_name(*ty)).collect::<Vec<_>>().join(","))
}

pub(super) fn is_match(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(start).is_some_and(|text| (0..=text.len()).any(|skipped| is_match(rest, &text[skipped..])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pattern_names_a_signature() {
        let all: Vec<String> = builtins::functions().iter().flat_map(|signature| [signature.name.into(), spelled(signature)]).collect();
        for pattern in KERNELS.iter().flat_map(|(patterns, _)| patterns.split(' ')) {
            assert!(all.iter().any(|text| is_match(pattern, text)), "{pattern}");
        }
    }
}
