//! The oid alias types such as `regclass`: oids that are parsed and printed as object names.

/// The kind of object that an oid alias type such as `regclass` refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Reg {
    /// `regclass`: the oid of a table, view, sequence or index.
    Class,
    /// `regtype`: the oid of a type.
    Type,
    /// `regnamespace`: the oid of a schema.
    Namespace,
    /// `regrole`: the oid of a role.
    Role,
    /// `regproc`: the oid of a function, shown by name only.
    Proc,
    /// `regprocedure`: the oid of a function, shown with its argument types.
    Procedure,
    /// `regconfig`: the oid of a text search configuration.
    Config,
    /// `regdictionary`: the oid of a text search dictionary.
    Dictionary,
}

impl Reg {
    /// All oid alias types.
    pub const ALL: [Reg; 8] = [Reg::Class, Reg::Type, Reg::Namespace, Reg::Role, Reg::Proc, Reg::Procedure, Reg::Config, Reg::Dictionary];

    /// Returns the oid alias type's SQL name.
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

    /// Looks up an oid alias type by its SQL name.
    pub fn named(name: &str) -> Option<Reg> {
        Reg::ALL.into_iter().find(|reg| reg.name() == name)
    }
}
