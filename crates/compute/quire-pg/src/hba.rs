//! Host-based authentication rules, in the format of PostgreSQL's `pg_hba.conf`.

use std::net::IpAddr;

/// The authentication method of an HBA rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    /// The client is admitted without authentication.
    Trust,
    /// The client must prove its password.
    Password,
    /// The client must present a TLS certificate.
    Certificate,
    /// The connection is rejected.
    Reject,
}

/// The attributes of a connection attempt that HBA rules are matched against.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) role: &'a str,
    /// The roles that the connecting role is a member of, including itself.
    pub(crate) groups: &'a [String],
    pub(crate) database: &'a str,
    pub(crate) from: IpAddr,
    /// The server's own address on this connection.
    pub(crate) to: IpAddr,
    pub(crate) is_encrypted: bool,
}

/// The TLS features that the server has configured. An HBA rule that needs a missing feature is an error.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TlsFeatures {
    pub(crate) tls: bool,
    pub(crate) client_authorities: bool,
}

#[derive(Debug)]
pub(crate) struct Rules(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    /// Restricts the HBA rule to encrypted (`true`) or unencrypted (`false`) connections.
    encrypted: Option<bool>,
    databases: Vec<Name>,
    roles: Vec<Name>,
    addresses: Addresses,
    method: Method,
}

#[derive(Debug, PartialEq, Eq)]
enum Name {
    All,
    /// Matches the database that has the same name as the role.
    SameUser,
    One(String),
    /// Matches the named role and its members.
    Member(String),
}

#[derive(Debug)]
enum Addresses {
    All,
    /// Matches the addresses of the server's own machine.
    SameHost,
    Network(IpAddr, u32),
}

/// One item of a comma-separated list in an HBA rule. A quoted keyword counts as a name.
#[derive(Debug, PartialEq, Eq)]
struct Word {
    text: String,
    is_quoted: bool,
}

impl Word {
    fn keyword(&self) -> Option<&str> {
        (!self.is_quoted).then_some(self.text.as_str())
    }
}

impl Rules {
    /// Parses HBA rules; an error names its line. Rules for local connections and physical replication are skipped and logged.
    pub(crate) fn read(text: &str, tls_features: TlsFeatures) -> Result<Rules, String> {
        let mut rules = vec![];
        for (number, line) in (1..).zip(text.lines()) {
            let fields = fields(line).map_err(|error| format!("line {number}: {error}"))?;
            if fields.is_empty() {
                continue;
            }
            match rule(&fields, tls_features).map_err(|error| format!("line {number}: {error}"))? {
                Some(rule) => rules.push(rule),
                None => tracing::info!(line = number, "a rule for local or physical replication connections does nothing: there are none"),
            }
        }
        if rules.is_empty() {
            return Err("it has no rule, so nobody could come in".into());
        }
        if tls_features.client_authorities && !rules.iter().any(|rule| rule.method == Method::Certificate) {
            return Err("no rule has the method cert, which --tls-client-ca is for".into());
        }
        Ok(Rules(rules))
    }

    /// Returns the authentication method of the first rule that matches the caller.
    pub(crate) fn method(&self, caller: &Caller<'_>) -> Option<Method> {
        self.0.iter().find(|rule| rule.is_for(caller)).map(|rule| rule.method)
    }
}

impl Rule {
    fn is_for(&self, caller: &Caller<'_>) -> bool {
        let named = |names: &[Name], one: &str| {
            names.iter().any(|name| match name {
                Name::All => true,
                Name::SameUser => one == caller.role,
                Name::One(name) => name == one,
                Name::Member(group) => caller.groups.contains(group),
            })
        };
        self.encrypted.is_none_or(|encrypted| encrypted == caller.is_encrypted)
            && self.addresses.contain(caller)
            && named(&self.databases, caller.database)
            && named(&self.roles, caller.role)
    }
}

impl Addresses {
    fn contain(&self, caller: &Caller<'_>) -> bool {
        match (self, caller.from) {
            (Addresses::All, _) => true,
            (Addresses::SameHost, from) => from.is_loopback() || from == caller.to,
            (Addresses::Network(IpAddr::V4(network), bits), IpAddr::V4(from)) => {
                (network.to_bits() ^ from.to_bits()).checked_shr(32 - bits).unwrap_or(0) == 0
            }
            (Addresses::Network(IpAddr::V6(network), bits), IpAddr::V6(from)) => {
                (network.to_bits() ^ from.to_bits()).checked_shr(128 - bits).unwrap_or(0) == 0
            }
            (Addresses::Network(..), _) => false,
        }
    }
}

/// Splits a line of the HBA file into fields, each a list of words. A comma continues the list, even when a space follows.
fn fields(line: &str) -> Result<Vec<Vec<Word>>, String> {
    let mut fields: Vec<Vec<Word>> = vec![];
    let mut goes_on = false;
    let mut rest = line.trim_start();
    while !rest.is_empty() && !rest.starts_with('#') {
        let (word, after) = word(rest)?;
        match fields.last_mut().filter(|_| goes_on) {
            Some(list) => list.push(word),
            None => fields.push(vec![word]),
        }
        goes_on = after.starts_with(',');
        rest = after.strip_prefix(',').unwrap_or(after).trim_start();
    }
    if goes_on { Err("it ends with a comma".into()) } else { Ok(fields) }
}

fn word(text: &str) -> Result<(Word, &str), String> {
    let (text, rest, is_quoted) = match text.strip_prefix('"') {
        Some(quoted) => {
            let (text, rest) = quoted.split_once('"').ok_or("a quotation mark has no counterpart")?;
            (text, rest, true)
        }
        None => {
            let end = text.find(|c: char| c.is_whitespace() || matches!(c, ',' | '#' | '"')).unwrap_or(text.len());
            (&text[..end], &text[end..], false)
        }
    };
    if text.is_empty() || !(rest.is_empty() || rest.starts_with(|c: char| c.is_whitespace() || matches!(c, ',' | '#'))) {
        return Err("a name is missing, or a quotation mark stands within one".into());
    }
    Ok((Word { text: text.to_string(), is_quoted }, rest))
}

/// Parses the fields of one HBA rule. Returns `None` for a rule about local connections or physical replication, which Quire lacks.
fn rule(fields: &[Vec<Word>], tls_features: TlsFeatures) -> Result<Option<Rule>, String> {
    let [kind, rest @ ..] = fields else { return Err("it is empty".into()) };
    let encrypted = match only(kind)? {
        "local" => return Ok(None),
        "host" => None,
        "hostssl" if !tls_features.tls => return Err("hostssl needs --tls-cert".into()),
        "hostssl" => Some(true),
        "hostnossl" => Some(false),
        other => return Err(format!("\"{other}\" is not supported: write host, hostssl, hostnossl or local")),
    };
    let [databases, roles, address, rest @ ..] = rest else {
        return Err("it needs a database, a role, an address and a method".into());
    };
    let (addresses, rest) = addresses(only(address)?, rest)?;
    let [method, options @ ..] = rest else { return Err("it has no method".into()) };
    let method = match only(method)? {
        "trust" => Method::Trust,
        "reject" => Method::Reject,
        "scram-sha-256" => Method::Password,
        "cert" if !tls_features.client_authorities => return Err("cert needs --tls-client-ca".into()),
        "cert" if encrypted != Some(true) => return Err("cert is for hostssl".into()),
        "cert" => Method::Certificate,
        other => return Err(format!("the method \"{other}\" is not supported: write scram-sha-256, cert, trust or reject")),
    };
    if let Some(option) = options.first() {
        return Err(format!("the option \"{}\" is not supported", only(option)?));
    }
    let databases = databases.iter().filter(|word| word.keyword() != Some("replication")).map(database).collect::<Result<Vec<_>, _>>()?;
    let roles = roles.iter().map(role).collect::<Result<Vec<_>, _>>()?;
    Ok((!databases.is_empty()).then_some(Rule { encrypted, databases, roles, addresses, method }))
}

fn only(field: &[Word]) -> Result<&str, String> {
    match field {
        [word] => Ok(&word.text),
        _ => Err("a list stands where one word is expected".into()),
    }
}

fn database(word: &Word) -> Result<Name, String> {
    match word.keyword() {
        Some("sameuser") => Ok(Name::SameUser),
        Some("samerole" | "samegroup") => Err(format!("\"{}\" is not supported", word.text)),
        Some(text) if text.starts_with('+') => Err(format!("\"{text}\" is not supported: write names")),
        _ => role(word),
    }
}

fn role(word: &Word) -> Result<Name, String> {
    match word.keyword() {
        Some("all") => Ok(Name::All),
        Some(text) if text.starts_with('+') => Ok(Name::Member(text[1..].to_string())),
        Some(text) if text.starts_with(['/', '@']) => Err(format!("\"{text}\" is not supported: write names")),
        _ => Ok(Name::One(word.text.clone())),
    }
}

/// Parses the address of an HBA rule, taking a netmask from the next field if needed. Also returns the remaining fields.
fn addresses<'a>(text: &str, rest: &'a [Vec<Word>]) -> Result<(Addresses, &'a [Vec<Word>]), String> {
    match text {
        "all" => return Ok((Addresses::All, rest)),
        "samehost" => return Ok((Addresses::SameHost, rest)),
        _ => {}
    }
    let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
    let Ok(address) = address.parse::<IpAddr>() else {
        return Err(format!("\"{text}\" is not an address: write 10.0.0.0/8, all or samehost; names of hosts are not supported"));
    };
    let width = if address.is_ipv4() { 32 } else { 128 };
    let (bits, rest) = match (bits, rest) {
        (Some(bits), _) => (bits.parse().ok().filter(|bits| *bits <= width), rest),
        (None, [mask, rest @ ..]) => (only(mask)?.parse().ok().and_then(|mask| bits_of(address, mask)), rest),
        (None, []) => (None, rest),
    };
    let bits = bits.ok_or_else(|| format!("\"{text}\" needs a number of bits, as in {address}/{width}, or a mask"))?;
    Ok((Addresses::Network(address, bits), rest))
}

/// Returns the prefix length of a netmask, or `None` if the mask is not contiguous or is of another address family.
fn bits_of(address: IpAddr, mask: IpAddr) -> Option<u32> {
    match (address, mask) {
        (IpAddr::V4(_), IpAddr::V4(mask)) => {
            Some(mask.to_bits()).filter(|mask| mask.leading_ones() == mask.count_ones()).map(u32::count_ones)
        }
        (IpAddr::V6(_), IpAddr::V6(mask)) => {
            Some(mask.to_bits()).filter(|mask| mask.leading_ones() == mask.count_ones()).map(u128::count_ones)
        }
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const ALL: TlsFeatures = TlsFeatures { tls: true, client_authorities: false };

    #[test]
    fn the_first_rule_that_fits_decides() {
        let rules = "\
# TYPE  DATABASE  USER  ADDRESS  METHOD
local   all       all            trust
host    replication all 0.0.0.0/0 trust
host    all       mallory 0.0.0.0/0 reject
host    all       all   samehost trust
hostssl sales, \"all\" ann,bob 10.1.0.0/16 scram-sha-256
hostnossl sameuser all  10.0.0.0 255.0.0.0 trust # in clear
host    quire     quire 2001:db8::/32 scram-sha-256
host    all       \"all\" 0.0.0.0/0 trust
host    staff     +staff 0.0.0.0/0 scram-sha-256
";
        let rules = Rules::read(rules, ALL).unwrap();
        let (trust, password, reject) = (Some(Method::Trust), Some(Method::Password), Some(Method::Reject));
        for (role, database, from, is_encrypted, expected) in [
            ("mallory", "quire", "127.0.0.1", true, reject),
            ("mallory", "quire", "::1", true, trust),
            ("quire", "quire", "127.0.0.1", false, trust),
            ("quire", "quire", "10.9.9.9", false, trust),
            ("quire", "quire", "10.8.8.8", false, trust),
            ("quire", "quire", "10.8.8.8", true, None),
            ("quire", "other", "10.8.8.8", false, None),
            ("ann", "sales", "10.1.2.3", true, password),
            ("bob", "all", "10.1.2.3", true, password),
            ("bob", "other", "10.1.2.3", true, None),
            ("bob", "sales", "10.2.2.3", true, None),
            ("bob", "sales", "10.1.2.3", false, None),
            ("all", "other", "192.0.2.1", false, trust),
            ("quire", "quire", "2001:db8:1::5", false, password),
            ("quire", "quire", "2001:db9::5", false, None),
            ("carl", "staff", "192.0.2.1", false, password),
            ("dora", "staff", "192.0.2.1", false, None),
        ] {
            let groups = if role == "carl" { vec!["carl".to_string(), "staff".to_string()] } else { vec![] };
            let (from, to) = (from.parse().unwrap(), "10.9.9.9".parse().unwrap());
            let caller = Caller { role, groups: &groups, database, from, to, is_encrypted };
            assert_eq!(rules.method(&caller), expected, "{caller:?}");
        }
    }

    #[test]
    fn networks() {
        for (address, from, expected) in [
            ("0.0.0.0/0", "255.1.2.3", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "2001:db8::1", true),
            ("::/0", "10.0.0.1", false),
            ("10.0.0.1/32", "10.0.0.1", true),
            ("10.0.0.1/32", "10.0.0.0", false),
            ("10.0.0.9/31", "10.0.0.8", true),
            ("::1/128", "::1", true),
            ("::1/128", "::2", false),
            ("10.0.0.0 255.255.255.0", "10.0.0.7", true),
            ("10.0.0.0 255.255.255.0", "10.0.1.7", false),
            ("ff00:: ff00::", "ffff::1", true),
        ] {
            let rules = Rules::read(&format!("host all all {address} trust"), TlsFeatures::default()).unwrap();
            let (from, to) = (from.parse().unwrap(), "192.0.2.1".parse().unwrap());
            let caller = Caller { role: "r", groups: &[], database: "d", from, to, is_encrypted: false };
            assert_eq!(rules.method(&caller).is_some(), expected, "{address} {from}");
        }
    }

    #[test]
    fn an_error_names_its_line() {
        for (line, expected) in [
            ("hosts all all all trust", "\"hosts\" is not supported"),
            ("host all all all", "no method"),
            ("host all all", "needs a database"),
            ("host all all all md5", "\"md5\" is not supported"),
            ("host all all all trust map=x", "\"map=x\" is not supported"),
            ("host all all all cert", "--tls-client-ca"),
            ("host +staff all all trust", "\"+staff\" is not supported"),
            ("host all @staff all trust", "\"@staff\" is not supported"),
            ("host samerole all all trust", "\"samerole\" is not supported"),
            ("host all all localhost trust", "not an address"),
            ("host all all 10.0.0.0/33 trust", "number of bits"),
            ("host all all 10.0.0.0 trust", "number of bits"),
            ("host all all 10.0.0.0 255.0.255.0 trust", "number of bits"),
            ("host all all 10.0.0.0 ffff:: trust", "number of bits"),
            ("host all, all", "needs a database"),
            ("host all all,", "comma"),
            ("host all ,all all trust", "missing"),
            ("host \"all all all trust", "counterpart"),
            ("host a\"b\" all all trust", "within one"),
            ("host,host all all all trust", "a list"),
        ] {
            let error = Rules::read(&format!("# rules\nhost all all all trust\n{line}\n"), ALL).unwrap_err();
            assert!(error.starts_with("line 3: ") && error.contains(expected), "{line}: {error}");
        }
        let with = |line: &str, tls_features| Rules::read(line, tls_features).unwrap_err();
        assert!(with("hostssl all all all trust", TlsFeatures::default()).contains("--tls-cert"));
        assert!(with("# nothing\nlocal all all trust", ALL).contains("no rule"));
        let certificates = TlsFeatures { client_authorities: true, ..ALL };
        assert!(with("host all all all cert", certificates).contains("hostssl"));
        assert!(with("host all all all trust", certificates).contains("--tls-client-ca"));
        assert!(Rules::read("hostssl all all all cert", certificates).is_ok());
    }
}
