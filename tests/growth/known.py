"""The shapes whose cliffs the section "Time" of docs/reference/limits.md admits. Their answers are still checked."""

KNOWN = {
    # A join with an equality tries all pairs that have equal keys.
    "join_key_band",
    # An array is copied for each row that it is paired with.
    "join_array_of_group",
    "subscripts",
    "unnest_with_length",
}
