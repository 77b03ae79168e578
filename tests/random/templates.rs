//! Statements that are drawn from a small grammar, and their comparison with PostgreSQL.
//!
//! A line `[name]` begins a rule, and each line below it is one choice. In a choice, `{name}` stands for a choice of that rule, and
//! `{1..9}` for a number.

use std::collections::HashMap;

use anyhow::Result;
use quire_tests::Random;

use crate::compare::{Reading, difference};
use crate::findings::shown;
use crate::sending::Sent;
use crate::servers::Servers;

pub(crate) struct Grammar(HashMap<&'static str, Vec<&'static str>>);

impl Grammar {
    pub(crate) fn of(text: &'static str) -> Grammar {
        let (mut rules, mut rule) = (HashMap::<_, Vec<_>>::new(), "");
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with("--")) {
            match line.strip_prefix('[').and_then(|name| name.strip_suffix(']')) {
                Some(name) => rule = name,
                None => rules.entry(rule).or_default().push(line),
            }
        }
        Grammar(rules)
    }

    /// Returns the unexpanded alternatives of a grammar rule.
    pub(crate) fn choices(&self, rule: &str) -> &[&'static str] {
        self.0.get(rule).unwrap_or_else(|| panic!("the grammar has no rule {rule}"))
    }

    /// Expands a random alternative of a grammar rule.
    pub(crate) fn draw(&self, rule: &str, random: &mut Random) -> String {
        if let Some((Ok(least), Ok(greatest))) = rule.split_once("..").map(|(least, greatest)| (least.parse(), greatest.parse())) {
            return random.between(least, greatest).to_string();
        }
        let choice = *random.pick(self.choices(rule));
        self.fill(choice, random)
    }

    /// Replaces each `{rule}` in a text with a random expansion of that grammar rule.
    pub(crate) fn fill(&self, text: &str, random: &mut Random) -> String {
        match text.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?))) {
            Some((before, (rule, rest))) => format!("{before}{}{}", self.draw(rule, random), self.fill(rest, random)),
            None => text.to_string(),
        }
    }
}

/// A statement for the simple protocol.
pub(crate) fn simple(sql: &str) -> Sent {
    Sent { sql: sql.to_string(), parameters: vec![], simple: true }
}

/// Runs a statement on both servers, and returns whether their outcomes differ. If so, prints them below `context`.
pub(crate) async fn differs(servers: &mut Servers, sql: &str, context: &str) -> Result<bool> {
    let sent = simple(sql);
    let (theirs, ours) = (servers.theirs(&sent).await, servers.ours(&sent).await?);
    let differs = difference(&theirs, &ours, Reading { ordered: sql.contains("ORDER BY"), errors: true }).is_some();
    if differs {
        println!("-- {context}\n{sql};\n-- PostgreSQL: {}\n-- Quire: {}\n", shown(&theirs), shown(&ours));
    }
    Ok(differs)
}
