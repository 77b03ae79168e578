"""The shapes whose cliffs the section "Time" of docs/reference/limits.md admits. Their answers are still checked."""

KNOWN = {
    # A join with an equality tries all pairs that have equal keys.
    "join_key_band",
    # A subquery that finds the row before or after another, without an equality, is a query for each row.
    "scalar_previous",
    "lateral_next_id",
    # An array is copied for each row that it is paired with.
    "join_array_of_group",
    "subscripts",
    "unnest_with_length",
}
