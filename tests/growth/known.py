"""The shapes whose cliffs the section "Time" of docs/reference/limits.md admits. Their answers are still checked."""

KNOWN = {
    # A join with an equality tries all pairs that have equal keys.
    "join_key_band",
    "scalar_band",
    # A large join runs to its end before ORDER BY and LIMIT choose among its rows.
    "join_ordered_limit",
    # An array is copied for each row that it is paired with, if the subscript varies.
    "subscripts",
}
