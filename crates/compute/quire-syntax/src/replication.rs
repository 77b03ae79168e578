//! Parses the commands of PostgreSQL's replication protocol. They have a grammar of their own, without comments, and with one command in a
//! query string.

use quire_error::{SqlError, sqlstate};
use quire_types::StreamPosition;

/// The longest command. It has room for the names of a thousand publications, and is parsed on a thread that serves connections.
const COMMAND_BYTES_MAX: usize = 64 << 10;
/// The longest name in bytes. A longer one is cut, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// The first words of the commands. SHOW is left to SQL, where it does the same.
const COMMANDS: [&str; 9] = [
    "IDENTIFY_SYSTEM",
    "CREATE_REPLICATION_SLOT",
    "DROP_REPLICATION_SLOT",
    "ALTER_REPLICATION_SLOT",
    "READ_REPLICATION_SLOT",
    "START_REPLICATION",
    "TIMELINE_HISTORY",
    "BASE_BACKUP",
    "UPLOAD_MANIFEST",
];

/// The name of a command's option, and its value if it has one.
pub type CommandOption = (String, Option<String>);

/// A command of the replication protocol.
#[derive(Debug, PartialEq, Eq)]
pub enum ReplicationCommand {
    IdentifySystem,
    CreateSlot(CreateSlot),
    DropSlot { name: String, waits: bool },
    AlterSlot { name: String, options: SlotOptions },
    ReadSlot { name: String },
    Start { slot: String, position: StreamPosition, options: Vec<CommandOption> },
}

/// CREATE_REPLICATION_SLOT for a logical slot.
#[derive(Debug, PartialEq, Eq)]
pub struct CreateSlot {
    pub name: String,
    pub is_temporary: bool,
    pub plugin: String,
    pub options: SlotOptions,
}

/// The options of a slot that a command has given.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SlotOptions {
    pub snapshot: Option<SlotSnapshot>,
    pub two_phase: Option<bool>,
    pub failover: Option<bool>,
}

/// What becomes of the snapshot at which a new slot begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotSnapshot {
    /// Other sessions may import it until the connection's next command.
    Export,
    /// The session's open transaction reads it.
    Use,
    Nothing,
}

/// Returns the first word of a query string in upper case, if the string is a replication command and not SQL.
pub fn command_word(text: &str) -> Option<&'static str> {
    let word = leading(text.trim_ascii_start(), is_of_word);
    COMMANDS.into_iter().find(|command| command.eq_ignore_ascii_case(word))
}

/// Parses a replication command. The commands of physical replication fail with 0A000.
pub fn parse(text: &str) -> Result<ReplicationCommand, SqlError> {
    if text.len() > COMMAND_BYTES_MAX {
        let message = format!("a replication command has at most {COMMAND_BYTES_MAX} bytes");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let word = command_word(text).ok_or_else(syntax_error)?;
    let mut reader = Reader(&text.trim_ascii_start()[word.len()..]);
    let command = match word {
        "IDENTIFY_SYSTEM" => ReplicationCommand::IdentifySystem,
        "CREATE_REPLICATION_SLOT" => ReplicationCommand::CreateSlot(reader.create_slot()?),
        "DROP_REPLICATION_SLOT" => ReplicationCommand::DropSlot { name: reader.name()?, waits: reader.word("wait") },
        "ALTER_REPLICATION_SLOT" => {
            let (name, options) = (reader.name()?, reader.options()?.ok_or_else(syntax_error)?);
            ReplicationCommand::AlterSlot { name, options: slot_options(options, false)? }
        }
        "READ_REPLICATION_SLOT" => ReplicationCommand::ReadSlot { name: reader.name()? },
        "START_REPLICATION" => reader.start()?,
        _ => return Err(physical(word)),
    };
    reader.sign(';');
    if reader.0.trim_ascii().is_empty() { Ok(command) } else { Err(syntax_error()) }
}

/// Builds the error 0A000 for a part of physical replication.
fn physical(what: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
        .with_detail("Quire has no physical replication.")
        .with_hint("Use logical replication: connect with replication=database, and create a LOGICAL slot.")
}

fn syntax_error() -> SqlError {
    SqlError::syntax("syntax error")
}

fn is_of_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '$') || !character.is_ascii()
}

fn leading(text: &str, belongs: fn(char) -> bool) -> &str {
    &text[..text.find(|character| !belongs(character)).unwrap_or(text.len())]
}

/// The unread part of a command.
struct Reader<'a>(&'a str);

impl<'a> Reader<'a> {
    fn take(&mut self, belongs: fn(char) -> bool) -> &'a str {
        let text = self.0.trim_ascii_start();
        let taken = leading(text, belongs);
        self.0 = &text[taken.len()..];
        taken
    }

    /// Consumes a key word if it comes next.
    fn word(&mut self, word: &str) -> bool {
        let before = self.0;
        let is_next = self.take(is_of_word).eq_ignore_ascii_case(word);
        if !is_next {
            self.0 = before;
        }
        is_next
    }

    /// Consumes a character if it comes next.
    fn sign(&mut self, sign: char) -> bool {
        let Some(rest) = self.0.trim_ascii_start().strip_prefix(sign) else { return false };
        self.0 = rest;
        true
    }

    /// Consumes a quoted text if one comes next. A doubled quote stands for itself.
    fn quoted(&mut self, quote: char) -> Result<Option<String>, SqlError> {
        if !self.sign(quote) {
            return Ok(None);
        }
        let mut text = String::new();
        loop {
            let (part, rest) = self.0.split_once(quote).ok_or_else(|| SqlError::syntax("unterminated quoted string"))?;
            text.push_str(part);
            self.0 = rest;
            let Some(rest) = rest.strip_prefix(quote) else { return Ok(Some(text)) };
            text.push(quote);
            self.0 = rest;
        }
    }

    fn name(&mut self) -> Result<String, SqlError> {
        let mut name = match self.quoted('"')? {
            Some(name) => name,
            None => match self.take(is_of_word) {
                word if word.starts_with(|first: char| !first.is_ascii_digit() && first != '$') => word.to_ascii_lowercase(),
                _ => return Err(syntax_error()),
            },
        };
        while name.len() > NAME_BYTES_MAX {
            name.pop();
        }
        Ok(name)
    }

    fn position(&mut self) -> Result<StreamPosition, SqlError> {
        let (high, low) =
            self.take(|character| character.is_ascii_hexdigit() || character == '/').split_once('/').ok_or_else(syntax_error)?;
        let half =
            |digits| u32::from_str_radix(digits, 16).map(u64::from).map_err(|_| SqlError::syntax("invalid streaming start location"));
        Ok(StreamPosition((half(high)? << 32) | half(low)?))
    }

    /// Consumes a list of options in parentheses if one comes next.
    fn options(&mut self) -> Result<Option<Vec<CommandOption>>, SqlError> {
        if !self.sign('(') {
            return Ok(None);
        }
        let mut options = vec![];
        loop {
            options.push((self.name()?, self.value()?));
            if self.sign(')') {
                return Ok(Some(options));
            }
            if !self.sign(',') {
                return Err(syntax_error());
            }
        }
    }

    fn value(&mut self) -> Result<Option<String>, SqlError> {
        match self.0.trim_ascii_start().chars().next() {
            None | Some(',' | ')') => Ok(None),
            Some('\'') => self.quoted('\''),
            Some('0'..='9') => Ok(Some(self.take(|character| character.is_ascii_digit()).to_string())),
            Some(_) => self.name().map(Some),
        }
    }

    /// Consumes the key words that stood for a slot's options before PostgreSQL 15.
    fn old_options(&mut self) -> Vec<CommandOption> {
        const WORDS: [(&str, &str, &str); 5] = [
            ("export_snapshot", "snapshot", "export"),
            ("noexport_snapshot", "snapshot", "nothing"),
            ("use_snapshot", "snapshot", "use"),
            ("reserve_wal", "reserve_wal", "true"),
            ("two_phase", "two_phase", "true"),
        ];
        let mut options = vec![];
        while let Some((_, name, value)) = WORDS.into_iter().find(|(word, _, _)| self.word(word)) {
            options.push((name.to_string(), Some(value.to_string())));
        }
        options
    }

    fn create_slot(&mut self) -> Result<CreateSlot, SqlError> {
        let (name, is_temporary) = (self.name()?, self.word("temporary"));
        if !self.word("logical") {
            return Err(if self.word("physical") { physical("a physical replication slot") } else { syntax_error() });
        }
        let plugin = self.name()?;
        let options = self.options()?.unwrap_or_else(|| self.old_options());
        Ok(CreateSlot { name, is_temporary, plugin, options: slot_options(options, true)? })
    }

    fn start(&mut self) -> Result<ReplicationCommand, SqlError> {
        let slot = if self.word("slot") { Some(self.name()?) } else { None };
        let Some(slot) = slot.filter(|_| self.word("logical")) else {
            self.word("physical");
            self.position()?;
            return Err(physical("START_REPLICATION PHYSICAL"));
        };
        Ok(ReplicationCommand::Start { slot, position: self.position()?, options: self.options()?.unwrap_or_default() })
    }
}

fn slot_options(given: Vec<CommandOption>, is_new: bool) -> Result<SlotOptions, SqlError> {
    let mut options = SlotOptions::default();
    for (name, value) in given {
        let conflicts = match name.as_str() {
            "snapshot" if is_new => options.snapshot.replace(snapshot(value.as_deref())?).is_some(),
            "reserve_wal" if is_new => true,
            "two_phase" => options.two_phase.replace(truth(&name, value.as_deref())?).is_some(),
            "failover" => options.failover.replace(truth(&name, value.as_deref())?).is_some(),
            _ => return Err(SqlError::syntax(format!("unrecognized option: {name}"))),
        };
        if conflicts {
            return Err(SqlError::syntax("conflicting or redundant options"));
        }
    }
    Ok(options)
}

fn snapshot(value: Option<&str>) -> Result<SlotSnapshot, SqlError> {
    match value {
        Some("export") => Ok(SlotSnapshot::Export),
        Some("use") => Ok(SlotSnapshot::Use),
        Some("nothing") => Ok(SlotSnapshot::Nothing),
        Some(other) => Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("unrecognized value for CREATE_REPLICATION_SLOT option \"snapshot\": \"{other}\""),
        )),
        None => Err(SqlError::syntax("snapshot requires a parameter")),
    }
}

fn truth(name: &str, value: Option<&str>) -> Result<bool, SqlError> {
    match value.map(str::to_ascii_lowercase).as_deref() {
        None | Some("true" | "on" | "1") => Ok(true),
        Some("false" | "off" | "0") => Ok(false),
        Some(_) => Err(SqlError::syntax(format!("{name} requires a Boolean value"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<ReplicationCommand, &'static str> {
        parse(text).map_err(|error| error.code)
    }

    #[test]
    fn only_the_first_word_tells_a_command_from_sql() {
        assert_eq!(command_word("\n identify_system;"), Some("IDENTIFY_SYSTEM"));
        for sql in ["", "SHOW wal_level", "IDENTIFY_SYSTEMS", "SELECT 'IDENTIFY_SYSTEM'", "é"] {
            assert_eq!(command_word(sql), None, "{sql}");
        }
    }

    #[test]
    fn old_and_new_options_mean_the_same() {
        let options = SlotOptions { snapshot: Some(SlotSnapshot::Use), two_phase: Some(true), failover: None };
        let slot = CreateSlot { name: "s_1".into(), is_temporary: true, plugin: "pgoutput".into(), options };
        let old = parsed("CREATE_REPLICATION_SLOT S_1 TEMPORARY LOGICAL pgoutput USE_SNAPSHOT TWO_PHASE");
        assert_eq!(old, Ok(ReplicationCommand::CreateSlot(slot)));
        assert_eq!(old, parsed("create_replication_slot \"s_1\" temporary logical \"pgoutput\" ( TWO_PHASE, SNAPSHOT 'use') ; "));
    }

    #[test]
    fn a_start_has_its_position_and_options() {
        let options =
            vec![("proto_version".into(), Some("1".into())), ("names".into(), Some("\"a\",'b'".into())), ("Bin\"ary".into(), None)];
        assert_eq!(
            parsed(r#"START_REPLICATION SLOT "s" LOGICAL A/1f ("proto_version" '1', names '"a",''b''', "Bin""ary")"#),
            Ok(ReplicationCommand::Start { slot: "s".into(), position: StreamPosition(0xA_0000_001F), options })
        );
        let long = format!("DROP_REPLICATION_SLOT {} WAIT", "é".repeat(40));
        assert_eq!(parsed(&long), Ok(ReplicationCommand::DropSlot { name: "é".repeat(31), waits: true }));
    }

    #[test]
    fn wrong_commands_have_their_codes() {
        for (text, code) in [
            ("IDENTIFY_SYSTEM; SELECT 1", "42601"),
            ("DROP_REPLICATION_SLOT", "42601"),
            ("DROP_REPLICATION_SLOT \"s", "42601"),
            ("ALTER_REPLICATION_SLOT s (snapshot 'use')", "42601"),
            ("ALTER_REPLICATION_SLOT s (failover maybe)", "42601"),
            ("CREATE_REPLICATION_SLOT s LOGICAL p ()", "42601"),
            ("CREATE_REPLICATION_SLOT s LOGICAL p USE_SNAPSHOT EXPORT_SNAPSHOT", "42601"),
            ("CREATE_REPLICATION_SLOT s LOGICAL p (snapshot 'some')", "22023"),
            ("CREATE_REPLICATION_SLOT s PHYSICAL", "0A000"),
            ("START_REPLICATION SLOT s LOGICAL 0/100000000", "42601"),
            ("START_REPLICATION SLOT s LOGICAL 0/0 (a 'b'", "42601"),
            ("START_REPLICATION SLOT s 0/0", "0A000"),
            ("START_REPLICATION 0/0 TIMELINE 1", "0A000"),
            ("BASE_BACKUP (LABEL 'a')", "0A000"),
            ("TIMELINE_HISTORY 2", "0A000"),
        ] {
            assert_eq!(parsed(text), Err(code), "{text}");
        }
        assert_eq!(parsed(&format!("IDENTIFY_SYSTEM{}", " ".repeat(COMMAND_BYTES_MAX))), Err("54000"));
    }
}
