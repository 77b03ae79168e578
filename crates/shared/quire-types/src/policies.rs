//! Definitions of row-level security.

use crate::{PUBLIC, RoleId, ViewRead};

/// Row-level security of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowSecurity {
    /// Whether the table's policies are enforced (ENABLE ROW LEVEL SECURITY).
    pub enabled: bool,
    /// Whether the policies also apply to the table's owner (FORCE ROW LEVEL SECURITY).
    pub forced: bool,
    /// The table's row-level security policies, sorted by name.
    pub policies: Vec<PolicyDef>,
}

/// A row-level security policy, which limits the rows that some roles may read or write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyDef {
    pub id: u32,
    /// The policy's name, unique in the table.
    pub name: String,
    /// The kind of statement that the policy applies to.
    pub command: PolicyCommand,
    /// Whether the policy is RESTRICTIVE. All restrictive policies must hold, and at least one permissive policy.
    pub restrictive: bool,
    /// The roles that the policy applies to; [`PUBLIC`] means all roles.
    pub roles: Vec<RoleId>,
    /// The policy's USING condition, which filters existing rows.
    pub using: Option<PolicyExpr>,
    /// The policy's WITH CHECK condition, which new rows must satisfy.
    pub check: Option<PolicyExpr>,
}

/// The kind of statement that a row-level security policy applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

/// A USING or WITH CHECK condition of a row-level security policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyExpr {
    /// The policy condition as SQL text.
    pub sql: String,
    /// The relations that the condition references, as they were when it was defined. The policy's own table is first.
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
    /// Returns the policy's USING and WITH CHECK conditions.
    pub fn exprs(&self) -> impl Iterator<Item = &PolicyExpr> {
        self.using.iter().chain(&self.check)
    }
}
