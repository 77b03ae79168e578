//! libpq's password file, `~/.pgpass`: lines of `host:port:database:user:password`.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::Parameters;
use crate::output::note;

pub(super) fn password(parameters: &Parameters) -> Result<Option<String>> {
    let path = parameters.get("passfile").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".pgpass")));
    let Some(path) = path.filter(|path| path.is_file()) else { return Ok(None) };
    let unreadable = || format!("cannot read the password file {}", path.display());
    if path.metadata().with_context(unreadable)?.permissions().mode() & 0o077 != 0 {
        note!("warning: the password file {} is ignored, because its mode is not 0600", path.display());
        return Ok(None);
    }
    let bytes = std::fs::read(&path).with_context(unreadable)?;
    let text = String::from_utf8_lossy(&bytes);
    let [host, port, database, user] = ["host", "port", "dbname", "user"].map(|name| parameters[name].as_str());
    let of_socket = || find(&text, ["localhost", port, database, user]).filter(|_| host.starts_with('/'));
    Ok(find(&text, [host, port, database, user]).or_else(of_socket))
}

fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    let lines = text.lines().filter(|line| !line.starts_with('#')).map(fields);
    let mut matching = lines.filter(|fields| fields.iter().zip(wanted).all(|(field, wanted)| field == "*" || field == wanted));
    matching.find_map(|fields| fields.into_iter().nth(wanted.len()))
}

fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field, mut characters) = (vec![], String::new(), line.chars());
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(characters.next().unwrap_or('\\')),
            other => field.push(other),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    use super::find;

    #[test]
    fn the_first_complete_line_that_matches_counts() {
        let text = "#h:1:d:u:comment\nh:1\n\\:\\:1:*:*:u:a\\:b\\\\\r\n*:1:d:u:second\nh:1:d:u:third";
        assert_eq!(find(text, ["::1", "1", "d", "u"]).as_deref(), Some("a:b\\"));
        assert_eq!(find(text, ["h", "1", "d", "u"]).as_deref(), Some("second"));
        assert_eq!(find(text, ["h", "2", "d", "u"]), None);
    }
}
