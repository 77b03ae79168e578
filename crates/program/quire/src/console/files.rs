//! The pages of the console, compiled into the program.

/// The name below `/console/` and the content of each static file of the console.
pub(super) const FILES: &[(&str, &str)] = &[
    ("index.html", include_str!("files/index.html")),
    ("style.css", include_str!("files/style.css")),
    ("icon.svg", include_str!("files/icon.svg")),
    ("main.js", include_str!("files/main.js")),
    ("api.js", include_str!("files/api.js")),
    ("health.js", include_str!("files/health.js")),
    ("dom.js", include_str!("files/dom.js")),
    ("format.js", include_str!("files/format.js")),
    ("parts.js", include_str!("files/parts.js")),
    ("dialog.js", include_str!("files/dialog.js")),
    ("quoting.js", include_str!("files/quoting.js")),
    ("grid.js", include_str!("files/grid.js")),
    ("plot.js", include_str!("files/plot.js")),
    ("login.js", include_str!("files/login.js")),
    ("cluster.js", include_str!("files/cluster.js")),
    ("activity.js", include_str!("files/activity.js")),
    ("statements.js", include_str!("files/statements.js")),
    ("profiles.js", include_str!("files/profiles.js")),
    ("sql.js", include_str!("files/sql.js")),
    ("tables.js", include_str!("files/tables.js")),
    ("databases.js", include_str!("files/databases.js")),
    ("history.js", include_str!("files/history.js")),
    ("jobs.js", include_str!("files/jobs.js")),
    ("events.js", include_str!("files/events.js")),
];
