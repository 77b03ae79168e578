//! Definitions of row-level security.

use crate::{PUBLIC, RoleId, ViewRead};

/// Row-level security of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowSecurity {
    /// ENABLE ROW LEVEL SECURITY: policies count.
    pub enabled: bool,
    /// FORCE ROW LEVEL SECURITY: for the table's owner, too.
    pub forced: bool,
    /// Policies by name.
    pub policies: Vec<PolicyDef>,
}

/// A policy: which rows some roles may see, or write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyDef {
    /// Its id.
    pub id: u32,
    /// Its name, unique in the table.
    pub name: String,
    /// The statements that it is for.
    pub command: PolicyCommand,
    /// AS RESTRICTIVE: it has to hold beside the others, of which one is enough.
    pub restrictive: bool,
    /// Whom it is for; [`PUBLIC`] is everybody.
    pub roles: Vec<RoleId>,
    /// USING, of rows that are there.
    pub using: Option<PolicyExpr>,
    /// WITH CHECK, of new rows.
    pub check: Option<PolicyExpr>,
}

/// What a policy is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyCommand {
    /// All of them.
    All,
    /// SELECT
    Select,
    /// INSERT
    Insert,
    /// UPDATE
    Update,
    /// DELETE
    Delete,
}

/// A condition of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyExpr {
    /// As SQL text.
    pub sql: String,
    /// The relations that the text names, as they were then: the policy's own table comes first.
    pub reads: Vec<ViewRead>,
}

impl RowSecurity {
    /// Whether a policy names the role.
    pub fn names(&self, role: RoleId) -> bool {
        self.policies.iter().any(|policy| policy.roles.contains(&role))
    }

    /// All roles that policies name.
    pub fn roles(&self) -> impl Iterator<Item = RoleId> {
        self.policies.iter().flat_map(|policy| policy.roles.iter().copied()).filter(|role| *role != PUBLIC)
    }
}

impl PolicyDef {
    /// Its conditions.
    pub fn exprs(&self) -> impl Iterator<Item = &PolicyExpr> {
        self.using.iter().chain(&self.check)
    }
}
