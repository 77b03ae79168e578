//! The table from a signature, of a function or of an operator's function, to its kernel.
//!
//! A signature needs no row if quire-functions has a function of its name, if quire-binder has a body for it, if it is a cast, or if
//! [`crate::lower::expr`] computes its operator.

use std::collections::HashMap;
use std::sync::LazyLock;

use quire_binder::builtins::{self, FunctionKind, Operator, Signature};
use quire_binder::{Result, Type, builtin_body};
use quire_functions::functions::scalar_function;

use super::aggregates::Aggregation as A;
use super::{described_values, special};
use crate::lower::{Lowering, Value};
use Kernel::*;

/// How a function signature is computed. The names in the variants are those of functions in the session's registry.
#[derive(Clone, Copy)]
pub(super) enum Kernel {
    Missing,
    /// The SQL function is computed by the registered DataFusion function of the same name.
    Same,
    /// The SQL function is computed by a function of the same name that each session registers, because it needs the session or its
    /// catalog.
    Session,
    Named(&'static str),
    /// The SQL function is computed by the named function, with the two arguments swapped.
    Swapped(&'static str),
    /// The SQL function is computed by the named function, with each argument cast to `text`.
    OfTexts(&'static str),
    /// The SQL function is computed by the named function, which compares array elements and so needs them in one representation.
    Searching(&'static str),
    /// The function is computed by an SQL expression over the arguments `$1`, `$2` and so on.
    Sql(&'static str),
    /// Lowered by a Rust function, from the SQL function's name, its arguments and its result type.
    Rust(fn(&mut Lowering<'_>, &str, Vec<Value>, Type) -> Result<Value>),
    /// The function returns a set of records, each column of which is computed by one of these named functions.
    Columns(&'static [&'static str]),
    /// The function builds a record, or a set of records, from JSON objects.
    JsonRecords,
    /// The function has a body in SQL, so the binder turns its calls into calls that the session serves, wherever a statement may run
    /// queries.
    Served,
    Cast,
    Operation(&'static Operator),
    Aggregate(A),
    Window,
}

/// What the JSON aggregates with `_strict` or `_unique` in their names gather of a key and its value.
const JSON_ENTRY: Option<(&str, Type)> = Some(("quire_json_entry", Type::TEXT));

/// The kernels of built-in functions. Each row has blank-separated entries and their kernel. The entry `name(type,type)` is one overload,
/// and `name` is all overloads that have no entry of their own. The order of the rows does not matter.
#[rustfmt::skip]
const KERNELS: &[(&str, Kernel)] = &[
    // Any type
    ("pg_typeof", Rust(special::type_of)),
    ("pg_input_is_valid", Session),
    ("pg_input_error_info", Rust(super::input_checks::error_info)),
    ("text", Cast),
    ("quire_try_cast", Rust(super::foreign::try_cast)),
    ("enum_eq", Sql("$1 = $2")),
    ("enum_ne", Sql("$1 <> $2")),
    ("nvl ifnull", Sql("coalesce($1, $2)")),
    ("array_larger bpchar_larger cashlarger citext_larger date_larger enum_larger float4larger float8larger int2larger int4larger \
      int8larger interval_larger network_larger numeric_larger oidlarger pg_lsn_larger text_larger tidlarger time_larger timestamp_larger \
      timestamptz_larger timetz_larger xid8_larger", Sql("CASE WHEN $1 > $2 THEN $1 WHEN $1 <= $2 THEN $2 END")),
    ("array_smaller bpchar_smaller cashsmaller citext_smaller date_smaller enum_smaller float4smaller float8smaller int2smaller \
      int4smaller int8smaller interval_smaller network_smaller numeric_smaller oidsmaller pg_lsn_smaller text_smaller tidsmaller \
      time_smaller timestamp_smaller timestamptz_smaller timetz_smaller xid8_smaller",
     Sql("CASE WHEN $1 < $2 THEN $1 WHEN $1 >= $2 THEN $2 END")),
    ("booland_statefunc", Sql("($1::int4 & $2::int4)::bool")),
    ("boolor_statefunc", Sql("($1::int4 | $2::int4)::bool")),
    // Numbers
    ("pi", Same),
    ("random(int4,int4) random(int8,int8) random(numeric,numeric)", Named("quire_random_between")),
    ("abs(numeric) ceil(numeric) ceiling(numeric) floor(numeric) round(numeric) round(numeric,int4) sign(numeric) trunc(numeric) \
      trunc(numeric,int4)", Rust(special::rounding)),
    ("float4abs float8abs int2abs int4abs int8abs numeric_abs", Named("abs")),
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
    ("cash_mul_flt4 cash_mul_flt8 cash_mul_int2 cash_mul_int4 cash_mul_int8", Named("quire_money_multiply")),
    ("flt4_mul_cash flt8_mul_cash int2_mul_cash int4_mul_cash int8_mul_cash", Swapped("quire_money_multiply")),
    ("cash_div_cash cash_div_flt4 cash_div_flt8 cash_div_int2 cash_div_int4 cash_div_int8", Named("quire_money_divide")),
    // Hashes
    ("hash_array hash_array_extended hash_multirange hash_multirange_extended hash_numeric hash_numeric_extended hash_range \
      hash_range_extended hash_record hash_record_extended hashbool hashboolextended hashbytea hashbyteaextended hashdate hashdateextended \
      hashenum hashenumextended hashfloat4 hashfloat4extended hashfloat8 hashfloat8extended hashinet hashinetextended hashint2 \
      hashint2extended hashint4 hashint4extended hashint8 hashint8extended hashmacaddr hashmacaddrextended hashmacaddr8 \
      hashmacaddr8extended hashname hashnameextended hashoid hashoidextended hashtid hashtidextended interval_hash interval_hash_extended \
      jsonb_hash jsonb_hash_extended time_hash time_hash_extended timestamp_hash timestamp_hash_extended timestamptz_hash \
      timestamptz_hash_extended timetz_hash timetz_hash_extended uuid_hash uuid_hash_extended", Named("quire_hash")),
    ("hashbpchar", Sql("hashtext($1::text)")),
    ("hashbpcharextended", Sql("hashtextextended($1::text, $2)")),
    ("hashchar", Sql("hashint4($1::int4)")),
    ("hashcharextended", Sql("hashint4extended($1::int4, $2)")),
    ("citext_hash", Sql("hashtext(lower($1::text))")),
    ("citext_hash_extended", Sql("hashtextextended(lower($1::text), $2)")),
    // Bits and bytes
    ("bitand int2and int4and int8and macaddr8_and macaddr_and", Named("quire_and_bits")),
    ("bitxor int2xor int4xor int8xor", Named("quire_xor_bits")),
    ("bitor int2or int4or int8or macaddr8_or macaddr_or", Named("quire_or_bits")),
    ("bitnot inetnot int2not int4not int8not macaddr8_not macaddr_not", Named("quire_not_bits")),
    ("int2shl int4shl int8shl", Named("quire_bits_left")),
    ("int2shr int4shr int8shr", Named("quire_bits_right")),
    ("bitshiftleft", Named("quire_shift_bits")),
    ("bitshiftright", Sql("$1 << (- $2)")),
    ("bitcat", Named("quire_join_bits")),
    ("position(bytea,bytea)", Named("quire_bytea_position")),
    ("reverse(bytea)", Named("quire_bytea_reverse")),
    ("pgp_armor_headers", Columns(&["quire_armor_keys", "quire_armor_values"])),
    ("btrim(bytea,bytea)", Named("quire_bytea_btrim")),
    ("ltrim(bytea,bytea)", Named("quire_bytea_ltrim")),
    ("rtrim(bytea,bytea)", Named("quire_bytea_rtrim")),
    ("length(bytea,name)", Sql("length(convert_from($1, $2))")),
    ("convert", Sql("convert_to(convert_from($1, $2), $3)")),
    // citext
    ("regexp_match(citext,citext) regexp_match(citext,citext,text) regexp_matches(citext,citext) regexp_matches(citext,citext,text) \
      regexp_replace(citext,citext,text) regexp_replace(citext,citext,text,text) regexp_split_to_array(citext,citext) \
      regexp_split_to_array(citext,citext,text) regexp_split_to_table(citext,citext) regexp_split_to_table(citext,citext,text)",
     Rust(special::ignoring_case)),
    ("strpos(citext,citext)", Sql("strpos(lower($1::text), lower($2::text))")),
    ("replace(citext,citext,citext)", Named("quire_citext_replace")),
    ("split_part(citext,citext,int4)", Named("quire_citext_split_part")),
    ("translate(citext,citext,text)", Sql("translate(translate($1::text, lower($2::text), $3), upper($2::text), $3)")),
    // Text
    ("ascii btrim initcap left ltrim reverse right rtrim starts_with strpos", Same),
    ("left(text,int4) right(text,int4)", Rust(special::with_bigint_count)),
    ("position", Named("strpos")),
    // Only the collations of ICU fold differently, and for those the binder calls another function.
    ("casefold", Sql("lower($1)")),
    ("length(bpchar) char_length character_length textlen", OfTexts("length")),
    ("textcat textanycat anytextcat", OfTexts("quire_concatenate")),
    ("quote_literal", OfTexts("quote_literal")),
    ("quote_nullable", OfTexts("quote_nullable")),
    ("nameconcatoid", Sql("left($1::text, 62 - length($2::text)) || '_' || $2::text")),
    ("bpchar_pattern_lt citext_pattern_lt enum_lt text_pattern_lt", Sql("$1 < $2")),
    ("bpchar_pattern_le citext_pattern_le enum_le text_pattern_le", Sql("$1 <= $2")),
    ("bpchar_pattern_gt citext_pattern_gt enum_gt text_pattern_gt", Sql("$1 > $2")),
    ("bpchar_pattern_ge citext_pattern_ge enum_ge text_pattern_ge", Sql("$1 >= $2")),
    ("like", Sql("$1 LIKE $2")),
    ("notlike", Sql("$1 NOT LIKE $2")),
    ("like_escape", Named("quire_like_pattern")),
    ("like_escape(bytea,bytea)", Named("quire_like_bytes_pattern")),
    ("similar_to_escape(text)", Sql("similar_to_escape($1, chr(92))")),
    ("similar_to_escape", Named("quire_similar_pattern")),
    ("similar_escape", Sql("similar_to_escape($1, coalesce($2, chr(92)))")),
    ("bpcharicregexeq nameicregexeq texticregexeq", Named("quire_regex_imatch")),
    ("bpcharregexeq nameregexeq textregexeq", Named("quire_regex_match")),
    ("bpcharicregexne nameicregexne texticregexne", Sql("NOT ($1 ~* $2)")),
    ("bpcharregexne nameregexne textregexne", Sql("NOT ($1 ~ $2)")),
    ("unaccent(regdictionary,text)", Named("quire_unaccent_by")),
    ("pg_collation_for", Rust(special::collation_for)),
    ("quire_collated_choice quire_collated_lower quire_collated_upper quire_collation_key quire_collation_keys", Same),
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
    ("_lt_q_regex _ltq_regex lt_q_regex", Named("ltq_regex")),
    ("_lt_q_rregex _ltq_rregex lt_q_rregex ltq_rregex", Swapped("ltq_regex")),
    ("_ltxtq_exec", Named("ltxtq_exec")),
    ("_ltxtq_rexec ltxtq_rexec", Swapped("ltxtq_exec")),
    ("text_soundex", Named("soundex")),
    // The binder turns these into calls that the session serves, wherever a statement may run queries.
    ("connectby crosstab crosstab2 crosstab3 crosstab4",
     Rust(|_, name, _, _| Err(crate::SqlError::unsupported(format!("{name} in this place"))))),

    // Vectors
    ("l2_distance", Named("quire_l2_distance")),
    ("halfvec_l2_squared_distance sparsevec_l2_squared_distance vector_l2_squared_distance", Named("quire_l2_squared_distance")),
    ("inner_product", Named("quire_inner_product")),
    ("halfvec_negative_inner_product sparsevec_negative_inner_product vector_negative_inner_product",
     Named("quire_negative_inner_product")),
    ("cosine_distance", Named("quire_cosine_distance")),
    ("l1_distance", Named("quire_l1_distance")),
    ("halfvec_spherical_distance vector_spherical_distance", Named("quire_spherical_distance")),
    ("hamming_distance", Named("quire_hamming_distance")),
    ("jaccard_distance", Named("quire_jaccard_distance")),
    ("halfvec_add vector_add", Named("quire_vector_add")),
    ("halfvec_sub vector_sub", Named("quire_vector_subtract")),
    ("halfvec_mul vector_mul", Named("quire_vector_multiply")),
    ("halfvec_concat vector_concat", Named("quire_vector_concat")),
    ("halfvec_cmp sparsevec_cmp vector_cmp", Named("quire_vector_cmp")),
    ("vector_dims", Named("quire_vector_dims")),
    ("l2_norm vector_norm", Named("quire_vector_norm")),
    ("l2_normalize", Named("quire_vector_normalize")),
    ("binary_quantize", Named("quire_vector_signs")),
    ("subvector", Named("quire_subvector")),
    ("halfvec_send sparsevec_send vector_send", Named("quire_vector_send")),
    ("array_to_halfvec array_to_sparsevec array_to_vector halfvec halfvec_to_sparsevec halfvec_to_vector sparsevec sparsevec_to_halfvec \
      sparsevec_to_vector vector vector_to_halfvec vector_to_sparsevec", Rust(special::vector_cast)),
    ("halfvec_to_float4 vector_to_float4", Named("quire_vector_to_array")),
    ("halfvec_accum vector_accum", Named("quire_vector_accum")),
    ("halfvec_combine vector_combine", Named("quire_vector_combine")),
    ("halfvec_avg vector_avg", Named("quire_vector_state_average")),
    // Text search and trigrams
    ("json_to_tsvector jsonb_to_tsvector phraseto_tsquery plainto_tsquery to_tsquery to_tsvector ts_headline websearch_to_tsquery",
     Rust(super::text_search::configured)),
    ("quire_bm25_score", Rust(super::text_search::configured)),
    ("quire_bm25_weights", Session),
    ("to_bm25query(text)", Sql("$1")),
    ("to_bm25query(text,text)", Sql("$2 || ':' || $1")),
    ("bm25_text_bm25query_score bm25_text_text_score", Rust(super::text_search::unbound_score)),
    ("get_current_ts_config", Rust(super::text_search::current_config)),
    ("ts_token_type", Columns(&["quire_token_numbers", "quire_token_aliases", "quire_token_descriptions"])),
    ("ts_parse", Columns(&["quire_parsed_numbers", "quire_parsed_tokens"])),
    ("unnest(tsvector)", Columns(&["tsvector_to_array", "quire_lexeme_positions", "quire_lexeme_weights"])),
    ("tsq_mcontained", Swapped("tsq_mcontains")),
    ("ts_match_qv", Swapped("ts_match_vq")),
    ("ts_match_tq", Sql("to_tsvector($1) @@ $2")),
    ("ts_match_tt", Sql("to_tsvector($1) @@ plainto_tsquery($2)")),
    ("similarity_op strict_word_similarity_commutator_op strict_word_similarity_op word_similarity_commutator_op word_similarity_op",
     Rust(super::trigrams::similar)),
    ("set_limit", Sql("CASE WHEN $1 IS NOT NULL THEN set_config('pg_trgm.similarity_threshold', $1::text, false)::float4 END")),
    ("show_limit", Sql("current_setting('pg_trgm.similarity_threshold')::float4")),
    ("similarity_dist", Named("quire_text_distance")),
    ("word_similarity_dist_op", Named("quire_word_distance")),
    ("word_similarity_dist_commutator_op", Swapped("quire_word_distance")),
    ("strict_word_similarity_dist_op", Named("quire_strict_word_distance")),
    ("strict_word_similarity_dist_commutator_op", Swapped("quire_strict_word_distance")),
    // Dates and times
    ("now current_date current_time current_timestamp localtime localtimestamp statement_timestamp transaction_timestamp", Session),
    ("extract", Rust(special::extract)),
    ("time_bucket", Named("quire_time_bucket")),
    ("date_part(text,date)", Sql("date_part($1, $2::timestamp)")),
    ("date_add(timestamptz,interval)", Sql("$1 + $2")),
    ("date_subtract(timestamptz,interval)", Sql("$1 - $2")),
    ("date_pli", Named("quire_later_day")),
    ("integer_pl_date", Swapped("quire_later_day")),
    ("date_mii", Named("quire_earlier_day")),
    ("date_mi timestamp_mi timestamptz_mi", Named("quire_timestamp_subtract")),
    ("datetime_pl datetimetz_pl timestamp(date,time) timestamptz(date,time) timestamptz(date,timetz)", Named("quire_at_time")),
    ("timedate_pl timetzdate_pl", Swapped("quire_at_time")),
    ("timestamptz_pl_interval", Named("quire_moment_plus")),
    ("timestamptz_mi_interval", Named("quire_moment_minus")),
    ("timetz_pl_interval", Named("quire_timetz_plus")),
    ("timetz_mi_interval", Named("quire_timetz_minus")),
    ("date_pl_interval interval_pl time_pl_interval timestamp_pl_interval", Named("quire_moved")),
    ("date_mi_interval interval_mi time_mi_interval timestamp_mi_interval", Named("quire_moved_back")),
    ("interval_pl_date interval_pl_time interval_pl_timestamp interval_pl_timestamptz interval_pl_timetz", Sql("$2 + $1")),
    ("time_mi_time", Sql("$1::interval - $2::interval")),
    ("interval_um", Named("quire_interval_negate")),
    ("interval_mul", Named("quire_interval_multiply")),
    ("mul_d_interval", Swapped("quire_interval_multiply")),
    ("interval_div", Named("quire_interval_divide")),
    ("overlaps(time,interval,time,interval) overlaps(time,interval,time,time)", Sql("($1, $1 + $2) OVERLAPS ($3, $4)")),
    ("overlaps(time,time,time,interval)", Sql("($1, $2) OVERLAPS ($3, $3 + $4)")),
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
    ("array_reverse", Named("quire_array_reverse")),
    ("array_sort", Named("quire_array_sort")),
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
    ("datemultirange(_daterange) int4multirange(_int4range) int8multirange(_int8range) nummultirange(_numrange) tsmultirange(_tsrange) \
      tstzmultirange(_tstzrange)", Rust(special::multirange)),
    ("unnest(anymultirange)", Named("quire_ranges_of")),
    ("elem_contained_by_multirange elem_contained_by_range multirange_contains_elem range_contains_elem", Rust(special::range_has_element)),
    ("multirange_contains_multirange multirange_contains_range range_contains range_contains_multirange", Named("quire_range_contains")),
    ("multirange_contained_by_multirange multirange_contained_by_range range_contained_by range_contained_by_multirange",
     Swapped("quire_range_contains")),
    ("multirange_overlaps_multirange multirange_overlaps_range range_overlaps range_overlaps_multirange", Named("quire_range_overlaps")),
    ("multirange_before_multirange multirange_before_range range_before range_before_multirange", Named("quire_range_before")),
    ("multirange_after_multirange multirange_after_range range_after range_after_multirange", Swapped("quire_range_before")),
    ("multirange_overleft_multirange multirange_overleft_range range_overleft range_overleft_multirange", Named("quire_range_not_right")),
    ("multirange_overright_multirange multirange_overright_range range_overright range_overright_multirange",
     Named("quire_range_not_left")),
    ("multirange_adjacent_multirange multirange_adjacent_range range_adjacent range_adjacent_multirange", Named("quire_range_adjacent")),
    ("multirange_union range_union", Named("quire_range_union")),
    ("multirange_intersect range_intersect", Named("quire_range_common")),
    ("multirange_minus range_minus", Named("quire_range_difference")),
    // Documents
    ("json_array_element json_object_field jsonb_array_element jsonb_object_field", Named("quire_json_get")),
    ("json_array_element_text json_object_field_text jsonb_array_element_text jsonb_object_field_text", Named("quire_json_get_text")),
    ("json_extract_path jsonb_extract_path", Named("quire_json_path")),
    ("json_extract_path_text jsonb_extract_path_text", Named("quire_json_path_text")),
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
    ("hstore(record)", Rust(super::hstore::of_row)),
    ("hstore_ge hstore_gt hstore_le hstore_lt", Rust(super::hstore::ordered)),
    ("populate_record", Sql("pg_catalog.json_populate_record($1, $2::json)")),
    ("each", Columns(&["quire_rows_of_each_key", "quire_rows_of_each_value"])),
    ("json_populate_record json_populate_recordset json_to_record json_to_recordset jsonb_populate_record jsonb_populate_recordset \
      jsonb_to_record jsonb_to_recordset", JsonRecords),
    // The session
    ("version", Sql(concat!("'PostgreSQL ' || current_setting('server_version') || ' (Quire ", env!("CARGO_PKG_VERSION"), ")'"))),
    ("current_database current_schema current_schemas current_setting current_user quire_catalog_xmin quire_current_of quire_txn_id \
      quire_txn_status quire_unindexed_rows session_user set_config", Session),
    ("currval lastval nextval pg_advisory_lock pg_advisory_lock_shared pg_advisory_unlock pg_advisory_unlock_all \
      pg_advisory_unlock_shared pg_advisory_xact_lock pg_advisory_xact_lock_shared pg_get_serial_sequence pg_sequence_last_value \
      pg_try_advisory_lock pg_try_advisory_lock_shared pg_try_advisory_xact_lock pg_try_advisory_xact_lock_shared setval", Session),
    ("inet_client_addr inet_client_port inet_server_addr inet_server_port pg_backend_pid pg_client_encoding pg_conf_load_time \
      pg_is_in_recovery pg_last_xact_replay_timestamp pg_postmaster_start_time", Session),
    ("pg_notify pg_listening_channels pg_notification_queue_usage pg_trigger_depth pg_export_snapshot",
     Session),
    ("pg_blocking_pids pg_cancel_backend pg_isolation_test_session_is_blocked pg_safe_snapshot_blocking_pids pg_terminate_backend",
     Session),
    ("pg_stat_clear_snapshot pg_stat_force_next_flush pg_stat_get_numscans pg_stat_reset pg_stat_statements_reset", Session),
    ("pg_stat_reset_shared pg_stat_reset_single_function_counters pg_stat_reset_single_table_counters pg_stat_reset_slru \
      pg_stat_reset_subscription_stats", Session),
    ("pg_logical_emit_message pg_prewarm", Session),
    ("current_query quire_event_answer", Session),
    ("pg_sleep pg_sleep_for pg_sleep_until", Named("pg_sleep")),
    ("getpgusername", Named("current_user")),
    // Transaction ids
    ("txid_current txid_current_if_assigned txid_current_snapshot txid_status", Session),
    ("pg_current_xact_id", Named("txid_current")),
    ("pg_current_xact_id_if_assigned", Named("txid_current_if_assigned")),
    ("pg_current_snapshot", Named("txid_current_snapshot")),
    ("pg_xact_status", Named("txid_status")),
    ("age(xid) age(int8)", Named("quire_xid_age")),
    ("mxid_age", Sql("CASE WHEN $1 IS NOT NULL THEN 0 END")),
    // The catalogs
    ("pg_size_pretty(numeric)", Sql("pg_size_pretty($1::int8)")),
    ("pg_database_size pg_indexes_size pg_relation_size pg_table_size pg_total_relation_size pg_size_pretty pg_relation_filepath", Session),
    ("acldefault has_any_column_privilege has_column_privilege has_database_privilege has_foreign_data_wrapper_privilege \
      has_function_privilege has_language_privilege has_parameter_privilege has_schema_privilege has_sequence_privilege \
      has_server_privilege has_table_privilege has_tablespace_privilege has_type_privilege pg_collation_is_visible \
      pg_column_is_updatable pg_conversion_is_visible pg_function_is_visible pg_get_userbyid pg_has_role pg_opclass_is_visible \
      pg_operator_is_visible pg_opfamily_is_visible pg_relation_is_updatable pg_statistics_obj_is_visible pg_table_is_visible \
      pg_ts_config_is_visible pg_ts_dict_is_visible pg_ts_parser_is_visible pg_ts_template_is_visible pg_type_is_visible \
      row_security_active", Session),
    ("col_description format_type obj_description pg_get_constraintdef pg_get_expr pg_get_function_arg_default pg_get_function_arguments \
      pg_get_function_identity_arguments pg_get_function_result pg_get_function_sqlbody pg_get_functiondef pg_get_indexdef \
      pg_get_partition_constraintdef pg_get_partkeydef pg_get_ruledef pg_get_statisticsobjdef pg_get_statisticsobjdef_columns \
      pg_get_statisticsobjdef_expressions pg_get_triggerdef pg_get_viewdef pg_partition_root shobj_description", Session),
    ("to_regclass to_regnamespace to_regproc to_regprocedure to_regrole to_regtype pg_my_temp_schema pg_is_other_temp_schema", Session),
    ("getdatabaseencoding pg_char_to_encoding pg_encoding_to_char pg_tablespace_location", Session),
    ("pg_basetype pg_relation_is_publishable to_regtypemod", Session),
    ("pg_column_size", Rust(described_values::column_size)),
    // Quire compresses pages and not single values, compiles no query, and keeps no copy of its statistics.
    ("pg_column_compression", Sql("NULL::text")),
    ("pg_column_toast_chunk_id", Sql("NULL::oid")),
    ("pg_jit_available pg_numa_available", Sql("false")),
    ("pg_stat_get_snapshot_timestamp", Sql("NULL::timestamptz")),
    ("pg_encoding_max_length",
     Sql("CASE WHEN $1 IN (4, 6, 7, 39) THEN 4 WHEN $1 IN (1, 2, 3, 5, 40) THEN 3 WHEN $1 IN (35, 36, 37, 38, 41) THEN 2 \
          WHEN $1 >= 0 AND $1 < 35 THEN 1 END")),
    // The helpers of information_schema, most of which take a type's oid and its modifier
    ("_pg_truetypid _pg_truetypmod", Rust(described_values::type_below_domain)),
    ("_pg_char_max_length", Sql("CASE WHEN $2 = -1 THEN NULL WHEN $1 IN (1042, 1043) THEN $2 - 4 WHEN $1 IN (1560, 1562) THEN $2 END")),
    ("_pg_char_octet_length",
     Sql("CASE WHEN $2 = -1 AND $1 IN (25, 1042, 1043) THEN 1073741824 WHEN $1 IN (1042, 1043) THEN 4 * ($2 - 4) END")),
    ("_pg_numeric_precision",
     Sql("CASE WHEN $2 IS NULL THEN NULL WHEN $1 = 21 THEN 16 WHEN $1 = 23 THEN 32 WHEN $1 = 20 THEN 64 WHEN $1 = 700 THEN 24 \
          WHEN $1 = 701 THEN 53 WHEN $1 = 1700 AND $2 <> -1 THEN (($2 - 4) >> 16) & 65535 END")),
    ("_pg_numeric_precision_radix",
     Sql("CASE WHEN $2 IS NULL THEN NULL WHEN $1 IN (20, 21, 23, 700, 701) THEN 2 WHEN $1 = 1700 THEN 10 END")),
    ("_pg_numeric_scale",
     Sql("CASE WHEN $2 IS NULL THEN NULL WHEN $1 IN (20, 21, 23) THEN 0 WHEN $1 = 1700 AND $2 <> -1 THEN ($2 - 4) & 65535 END")),
    ("_pg_datetime_precision",
     Sql("CASE WHEN $2 IS NULL THEN NULL WHEN $1 = 1082 THEN 0 WHEN $1 IN (1083, 1114, 1184, 1186, 1266) \
          THEN CASE WHEN $2 < 0 OR ($2 & 65535) = 65535 THEN 6 ELSE $2 & 65535 END END")),
    ("_pg_interval_type", Sql("CASE WHEN $1 = 1186 THEN upper(substring(format_type($1, $2), '^interval (.+)')) END")),
    ("oidvectortypes", Sql("array_to_string($1::oid[]::regtype[], ', ')")),
    ("pg_partition_ancestors", Named("quire_partition_ancestors")),
    ("pg_partition_tree",
     Columns(&["quire_partition_tables", "quire_partition_parents", "quire_partition_leaves", "quire_partition_levels"])),
    ("aclexplode", Columns(&["quire_acl_grantor", "quire_acl_grantee", "quire_acl_privilege_type", "quire_acl_is_grantable"])),
    ("aclcontains", Swapped("quire_is_in_acl")),
    ("numeric_pl_pg_lsn", Swapped("pg_lsn_pli")),
    ("pg_wal_lsn_diff", Named("pg_lsn_mi")),
    ("pg_options_to_table", Columns(&["quire_option_name", "quire_option_value"])),
    ("pg_get_keywords", Rust(special::keywords)),
    // Aggregates
    ("count", Aggregate(A::Count)),
    ("any_value", Aggregate(A::Registered)),
    ("xmlagg", Aggregate(A::Gathered { each: None, all: Some("quire_xml_list") })),
    ("bit_and bit_or bit_xor bool_and bool_or corr covar_pop covar_samp every regr_avgx regr_avgy regr_count regr_intercept regr_r2 \
      regr_slope regr_sxx regr_sxy regr_syy sum(money)", Aggregate(A::Registered)),
    ("stddev stddev_pop stddev_samp var_pop var_samp variance", Aggregate(A::Variance)),
    ("sum(interval) avg(interval)", Aggregate(A::IntervalSum)),
    ("sum(halfvec) sum(vector) avg(halfvec) avg(vector)", Aggregate(A::VectorSum)),
    ("sum avg", Aggregate(A::Sum)),
    ("min max", Aggregate(A::Extreme)),
    ("arg_min arg_max", Aggregate(A::AtExtreme)),
    ("approx_count_distinct", Aggregate(A::ApproximateCount)),
    ("approx_percentile approx_quantile", Aggregate(A::ApproximateQuantile)),
    ("array_agg", Aggregate(A::Gathered { each: None, all: None })),
    ("quire_sql_json_returned", Rust(crate::lower::sql_json::returned)),
    ("quire_sql_json_arrayagg", Aggregate(A::Gathered { each: Some(("quire_sql_json_element", Type::TEXT)), all: Some("quire_sql_json_elements") })),
    ("quire_sql_json_objectagg", Aggregate(A::Gathered { each: Some(("quire_sql_json_member", Type::TEXT)), all: Some("quire_sql_json_members") })),
    ("timezone(timestamp) timezone(timestamptz) timezone(timetz)", Sql("pg_catalog.timezone(pg_catalog.current_setting('TimeZone'), $1)")),
    ("json_agg", Aggregate(A::Gathered { each: Some(("quire_json_item", Type::JSON)), all: Some("quire_json_list") })),
    ("jsonb_agg", Aggregate(A::Gathered { each: Some(("to_jsonb", Type::JSONB)), all: Some("quire_jsonb_list") })),
    ("json_object_agg", Aggregate(A::Gathered { each: Some(("quire_json_member", Type::TEXT)), all: Some("quire_json_object") })),
    ("jsonb_object_agg", Aggregate(A::Gathered { each: Some(("quire_json_member", Type::TEXT)), all: Some("quire_jsonb_object") })),
    ("json_agg_strict", Aggregate(A::Gathered { each: Some(("quire_json_item", Type::JSON)), all: Some("quire_json_strict_list") })),
    ("json_object_agg_strict", Aggregate(A::Gathered { each: JSON_ENTRY, all: Some("quire_json_strict_object") })),
    ("json_object_agg_unique", Aggregate(A::Gathered { each: JSON_ENTRY, all: Some("quire_json_unique_object") })),
    ("json_object_agg_unique_strict", Aggregate(A::Gathered { each: JSON_ENTRY, all: Some("quire_json_unique_strict_object") })),
    ("jsonb_agg_strict", Aggregate(A::Gathered { each: Some(("to_jsonb", Type::JSONB)), all: Some("quire_jsonb_strict_list") })),
    ("jsonb_object_agg_strict", Aggregate(A::Gathered { each: JSON_ENTRY, all: Some("quire_jsonb_strict_object") })),
    ("jsonb_object_agg_unique", Aggregate(A::Gathered { each: JSON_ENTRY, all: Some("quire_jsonb_unique_object") })),
    ("jsonb_object_agg_unique_strict", Aggregate(A::Gathered { each: JSON_ENTRY, all: Some("quire_jsonb_unique_strict_object") })),
    ("range_agg", Aggregate(A::Gathered { each: None, all: Some("quire_range_agg") })),
    ("range_intersect_agg", Aggregate(A::Gathered { each: None, all: Some("quire_range_intersect_agg") })),
    ("string_agg", Aggregate(A::Joined)),
    ("mode percentile_cont percentile_disc", Aggregate(A::OrderedSet)),
    ("cume_dist(any) dense_rank(any) percent_rank(any) rank(any)", Aggregate(A::Hypothetical)),
];

fn entries() -> impl Iterator<Item = (&'static str, Kernel)> {
    KERNELS.iter().flat_map(|(entries, kernel)| entries.split(' ').map(move |entry| (entry, *kernel)))
}

/// Returns the kernel that [`KERNELS`] lists for a signature, or else its default kernel.
pub(super) fn find_kernel(signature: &'static Signature) -> Kernel {
    static BY_ENTRY: LazyLock<HashMap<&str, Kernel>> = LazyLock::new(|| entries().collect());
    let name = signature.name;
    if let Some(kernel) = BY_ENTRY.get(spelled(signature).as_str()).or_else(|| BY_ENTRY.get(name)) {
        return *kernel;
    }
    if builtin_body(signature).is_some() {
        return Served;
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

/// Whether an operator is a comparison, LIKE or arithmetic of numbers. These stay DataFusion's operators where possible, so that scans can
/// prune by them.
fn is_native(operator: &Operator) -> bool {
    match operator.name {
        "+" | "-" | "*" | "/" | "%" => operator.operands.iter().all(|ty| ty.is_number()),
        name => name.contains("~~") || matches!(name, "=" | "<>" | "<" | "<=" | ">" | ">="),
    }
}

fn type_name(ty: Type) -> &'static str {
    builtins::type_info(ty.oid).map_or("", |info| info.name)
}

/// Formats a signature as `name(type,type)`, with the type names of `pg_type`.
pub(super) fn spelled(signature: &Signature) -> String {
    format!("{}({})", signature.name, signature.arguments.iter().map(|ty| type_name(*ty)).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_entry_names_a_signature_and_occurs_once() {
        let mut unused: HashSet<String> =
            builtins::functions().iter().flat_map(|signature| [signature.name.into(), spelled(signature)]).collect();
        for (entry, _) in entries() {
            assert!(unused.remove(entry), "{entry}");
        }
    }
}
