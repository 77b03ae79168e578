//! Patterns of paths: `*`, `?` and `[…]` within a component, and `**` for any number of components. A pattern that matches a folder
//! matches all files below it.

use quire_types::{FileError, LISTED_FILES_MAX};

/// The most names that one listing looks at. A bucket gives a thousand in a request, so these take it some minutes.
const NAMES_SEEN_MAX: usize = 2 * LISTED_FILES_MAX;
const WILDCARDS: [char; 3] = ['*', '?', '['];

#[derive(Debug)]
enum Component {
    AnyFolders,
    /// A component matches its own text too, so that a file with brackets in its name is found by that name.
    Name {
        text: String,
        glob: Option<glob::Pattern>,
    },
}

impl Component {
    fn parse(text: &str) -> Component {
        if text == "**" {
            return Component::AnyFolders;
        }
        // Within a component, several stars are one. What is no glob, such as a bracket without its end, is only a name.
        let mut characters: Vec<char> = text.chars().collect();
        characters.dedup_by(|one, other| *one == '*' && *other == '*');
        let glob = if text.contains(WILDCARDS) { glob::Pattern::new(&String::from_iter(characters)).ok() } else { None };
        Component::Name { text: text.to_string(), glob }
    }
}

/// A pattern, as the path before its first wildcard and the components from there on.
#[derive(Debug)]
pub(super) struct Pattern {
    /// A file or a folder, without a slash at its end. Empty for the whole location.
    pub(super) base: String,
    rest: Vec<Component>,
    /// Whether the pattern ends with a slash, so that its last component matches no file.
    ends_in_folder: bool,
}

/// The numbers of a pattern's components that the path so far may have used up, ascending.
pub(super) struct Progress(Vec<usize>);

impl Pattern {
    /// Parses a relative path that has been checked.
    pub(super) fn parse(text: &str) -> Pattern {
        let components: Vec<&str> = text.split_terminator('/').collect();
        let (base, rest) = components.split_at(components.iter().take_while(|component| !component.contains(WILDCARDS)).count());
        Pattern {
            base: base.join("/"),
            rest: rest.iter().map(|text| Component::parse(text)).collect(),
            ends_in_folder: text.ends_with('/'),
        }
    }

    /// Whether the pattern matches a file at `base`.
    pub(super) fn may_be_file(&self) -> bool {
        self.rest.is_empty() && !self.ends_in_folder && !self.base.is_empty()
    }

    /// Returns the characters with which every match below `base` begins.
    pub(super) fn first_characters(&self) -> &str {
        match self.rest.first() {
            Some(Component::Name { text, .. }) => text.split(WILDCARDS).next().unwrap_or_default(),
            Some(Component::AnyFolders) | None => "",
        }
    }

    /// Returns the progress in the folder `base`.
    pub(super) fn start(&self) -> Progress {
        let mut positions = vec![];
        self.reach(0, &mut positions);
        Progress(positions)
    }

    /// Returns the progress in a folder of that name, or `None` if nothing below it can match.
    pub(super) fn enter(&self, progress: &Progress, name: &str) -> Option<Progress> {
        let mut positions = vec![];
        for &at in &progress.0 {
            match self.rest.get(at) {
                Some(Component::AnyFolders) | None => self.reach(at, &mut positions),
                Some(Component::Name { text, glob }) => {
                    if text == name || glob.as_ref().is_some_and(|glob| glob.matches(name)) {
                        self.reach(at + 1, &mut positions);
                    }
                }
            }
        }
        (!positions.is_empty()).then_some(Progress(positions))
    }

    /// Whether a file of that name matches, in a folder with this progress.
    pub(super) fn takes(&self, progress: &Progress, name: &str) -> bool {
        let is_complete = |progress: &Progress| progress.0.last() == Some(&self.rest.len());
        is_complete(progress) || !self.ends_in_folder && self.enter(progress, name).is_some_and(|after| is_complete(&after))
    }

    /// Whether a file matches, by its path below `base`.
    pub(super) fn matches(&self, path: &str) -> bool {
        let mut components = path.split('/');
        let name = components.next_back().unwrap_or_default();
        let progress = components.try_fold(self.start(), |progress, folder| self.enter(&progress, folder));
        progress.is_some_and(|progress| self.takes(&progress, name))
    }

    /// Adds a position, and those after it that `**` reaches without a folder.
    fn reach(&self, mut at: usize, positions: &mut Vec<usize>) {
        while positions.last().is_none_or(|last| *last < at) {
            positions.push(at);
            if matches!(self.rest.get(at), Some(Component::AnyFolders)) {
                at += 1;
            }
        }
    }
}

/// Ends a listing that has looked at too many names, or found too many files.
pub(super) fn check_size(seen: usize, found: usize) -> Result<(), FileError> {
    if found > LISTED_FILES_MAX {
        return Err(FileError::TooMany(format!("the path matches more than {LISTED_FILES_MAX} files")));
    }
    if seen > NAMES_SEEN_MAX {
        return Err(FileError::TooMany(format!("more than {NAMES_SEEN_MAX} names are below the path's first wildcard")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_files_and_whole_folders() {
        let paths = ["a.csv", "b.txt", "x/a.csv", "x/y/c.csv", "d.csv/part", "n[1].csv", "ü"];
        let table = [
            ("", "a.csv b.txt x/a.csv x/y/c.csv d.csv/part n[1].csv ü"),
            ("*.csv", "a.csv d.csv/part n[1].csv"),
            ("*.csv/", "d.csv/part"),
            ("*/*.csv", "x/a.csv"),
            ("**/?.csv", "a.csv x/a.csv x/y/c.csv d.csv/part"),
            ("**/**/y/**", "x/y/c.csv"),
            ("[!a-d]", "x/a.csv x/y/c.csv ü"),
            ("b**t", "b.txt"),
            ("n[1].csv", "n[1].csv"),
            ("n[", ""),
        ];
        for (text, expected) in table {
            let pattern = Pattern::parse(text);
            assert_eq!(paths.into_iter().filter(|path| pattern.matches(path)).collect::<Vec<_>>().join(" "), expected, "{text}");
        }
    }

    #[test]
    fn the_start_without_wildcards_narrows_a_listing() {
        let pattern = Pattern::parse("in/2026/day-1*/x");
        assert_eq!((pattern.base.as_str(), pattern.first_characters(), pattern.may_be_file()), ("in/2026", "day-1", false));
        assert!(Pattern::parse("in/x").may_be_file() && !Pattern::parse("in/x/").may_be_file());
    }

    #[test]
    fn many_wildcards_do_not_backtrack_without_end() {
        assert!(!Pattern::parse(&format!("{}b", "*a".repeat(100))).matches(&"a".repeat(250)));
        assert!(!Pattern::parse(&format!("{}b", "**/a/".repeat(100))).matches(&["a"; 250].join("/")));
    }
}
