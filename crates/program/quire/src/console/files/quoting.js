// Names and texts within the statements that the console writes.

/** @param {string | null} name */
export function quoted(name) {
  return `"${name?.replaceAll('"', '""')}"`
}

/**
 * A string constant. A backslash needs no escape, because `standard_conforming_strings` is always on.
 * @param {string} text
 */
export function literal(text) {
  return `'${text.replaceAll("'", "''")}'`
}
