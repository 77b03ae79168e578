//! `regclass` and its kind: oids that are read and shown as the names of what they stand for.

/// What the values of such a type are the oids of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Reg {
    /// Tables, views, sequences and indexes.
    Class,
    /// Types.
    Type,
    /// Schemas.
    Namespace,
    /// Roles.
    Role,
    /// Functions, by their names alone.
    Proc,
    /// Functions, with the types of their arguments.
    Procedure,
    /// Text search configurations.
    Config,
    /// Text search dictionaries.
    Dictionary,
}

impl Reg {
    /// All of them.
    pub const ALL: [Reg; 8] = [Reg::Class, Reg::Type, Reg::Namespace, Reg::Role, Reg::Proc, Reg::Procedure, Reg::Config, Reg::Dictionary];

    /// The type's name.
    pub fn name(self) -> &'static str {
        match self {
            Reg::Class => "regclass",
            Reg::Type => "regtype",
            Reg::Namespace => "regnamespace",
            Reg::Role => "regrole",
            Reg::Proc => "regproc",
            Reg::Procedure => "regprocedure",
            Reg::Config => "regconfig",
            Reg::Dictionary => "regdictionary",
        }
    }

    /// The inverse of [`Reg::name`].
    pub fn named(name: &str) -> Option<Reg> {
        Reg::ALL.into_iter().find(|reg| reg.name() == name)
    }
}
