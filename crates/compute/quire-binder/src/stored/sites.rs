//! The places in a definition that can hold an expression, and the names that the expression can refer to there.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{ColumnId, KeyPart, PolicyExpr, SqlType, TableDef, ViewRead};
use sqlparser::ast;

use crate::deparse::{self, Printer};
use crate::tree::walk::{Node, replacing};
use crate::tree::{Expr, ExprKind, HiddenColumn, Id, Relation, Source};
use crate::{Binder, Clause, Dependency, Environment, Options, Result, Type};

/// The place in a catalog definition where an expression appears, such as a default, a check or a policy.
#[derive(Clone, Copy)]
pub enum Site<'a> {
    /// The default of a column or domain with this name and type. The default of a function argument has an empty name.
    Default(&'a str, Type),
    /// The expression of a table's generated column with this name and type.
    Generated(&'a TableDef, &'a str, Type),
    /// A table's CHECK constraint, index key, index predicate or partition key, as the clause says.
    Table(&'a TableDef, Clause),
    /// The condition of a table's policy, with the relations that its stored text names.
    Policy(&'a TableDef, &'a [ViewRead]),
    /// The WHEN condition of a trigger on this table.
    Trigger(&'a TableDef),
    /// A CHECK constraint of a domain over this base type.
    Domain(Type),
}

/// A bound expression of a catalog definition, with its relations and dependencies.
pub struct Definition<'a> {
    site: Site<'a>,
    /// Whether the expression is an index or partition key whose stored type is unconstrained `numeric`.
    is_numeric_key: bool,
    pub expr: Expr,
    /// The expression's collation, unless that is the default.
    pub collation: Option<quire_types::Collation>,
    /// A copy of the expression with its collations applied, if it involves any.
    collated: Option<Expr>,
    /// The relations that the expression can read: the table, OLD and NEW, or a relation whose only column is a domain's VALUE.
    pub relations: Vec<Relation>,
    pub dependencies: Vec<Dependency>,
}

/// Returns the type that the catalog stores with the partition or index key of a table whose expression has this text.
pub fn key_type(table: &TableDef, text: &str) -> Option<SqlType> {
    let indexed = table.constraints.iter().filter_map(|constraint| constraint.kind.index_form()).flat_map(|form| &form.keys);
    table.inheritance.key.iter().flat_map(|key| &key.parts).chain(indexed).find_map(|key| match &key.part {
        KeyPart::Expression { sql, ty } if sql == text => Some(*ty),
        _ => None,
    })
}

/// Returns the keyword by which errors name a condition in this clause, such as `CHECK`.
pub(super) fn keyword(clause: Clause) -> &'static str {
    match clause {
        Clause::Check => "CHECK",
        Clause::Policy => "POLICY",
        Clause::TriggerWhen => "WHEN",
        _ => "WHERE",
    }
}

impl<'a> Site<'a> {
    /// Binds an expression that a user has written for a place in a catalog definition, such as a default, a check or a policy.
    pub fn bind(self, env: &dyn Environment, written: &ast::Expr) -> Result<Definition<'a>> {
        let bound = self.definition(env, &|binder, _| self.typed(binder, written))?;
        let is_key = matches!(self, Site::Table(_, Clause::IndexExpression | Clause::PartitionKey));
        Ok(Definition { is_numeric_key: is_key && bound.expr.ty == Type::NUMERIC, ..bound })
    }

    /// Parses and binds the SQL text that the catalog stores for a place in a definition, such as a default, a check or a policy.
    pub fn read(self, env: &dyn Environment, sql: &str) -> Result<Definition<'a>> {
        let mut bound = self.definition(env, &|binder, relations| match self {
            Site::Policy(_, reads) => binder.policy_condition(&relations[0], &PolicyExpr { sql: sql.into(), reads: reads.to_vec() }, None),
            _ => binder.with_stored(sql, |binder, written| self.typed(binder, written)),
        })?;
        if let Site::Policy(_, reads) = self {
            bound.dependencies.extend(super::row_columns(sql, reads));
        }
        Ok(Definition { is_numeric_key: matches!(self, Site::Table(table, _) if key_type(table, sql) == Some(SqlType::NUMERIC)), ..bound })
    }

    fn definition(self, env: &dyn Environment, bind: &Bind<'_>) -> Result<Definition<'a>> {
        let mut binder = Binder::new(env, Options::default(), vec![]);
        let relations = match self {
            Site::Default(..) => vec![],
            Site::Generated(table, ..) | Site::Table(table, _) | Site::Policy(table, _) => {
                vec![binder.add_table(&Arc::new(table.clone()), None)]
            }
            Site::Trigger(table) => {
                let table = Arc::new(table.clone());
                vec![binder.add_table(&table, Some("old")), binder.add_table(&table, Some("new"))]
            }
            Site::Domain(base) => vec![binder.add_columns("", vec![("value".into(), base)])],
        };
        let expr = bind(&mut binder, &relations)?;
        let mut collated = binder.has_collations().then(|| expr.clone());
        let collation = collated.as_mut().map_or(Ok(None), |expr| binder.apply_collations(expr))?;
        Ok(Definition {
            site: self,
            is_numeric_key: false,
            expr,
            collation,
            collated,
            relations,
            dependencies: binder.finish().dependencies,
        })
    }

    fn typed(self, binder: &mut Binder<'_>, written: &ast::Expr) -> Result<Expr> {
        let clause = match self {
            Site::Default(..) => Clause::Default,
            Site::Generated(..) => Clause::Generated,
            Site::Table(_, clause) => clause,
            Site::Policy(..) => Clause::Policy,
            Site::Trigger(_) => Clause::TriggerWhen,
            Site::Domain(_) => Clause::Check,
        };
        let value = binder.expr_in(written, clause)?;
        match self {
            // A polymorphic argument takes the type of its default.
            Site::Default(_, ty) if ty.category(binder.catalog) == b'P' => Ok(value),
            Site::Default("", ty) => binder.argument_of(value, ty, "DEFAULT"),
            Site::Default(name, ty) | Site::Generated(_, name, ty) => binder.assign(value, ty, name).map_err(|mut error| {
                error.message = error.message.replace("but expression is", "but default expression is");
                if error.code == sqlstate::DATATYPE_MISMATCH { error.without_place() } else { error }
            }),
            Site::Table(_, Clause::IndexExpression | Clause::PartitionKey) => binder.resolve_unknown(value),
            _ => binder.boolean(value, keyword(clause)),
        }
    }
}

type Bind<'b> = dyn Fn(&mut Binder<'_>, &[Relation]) -> Result<Expr> + 'b;

impl Definition<'_> {
    /// Prints the expression in the form that the catalog stores. Also returns the relations that it names.
    pub fn stored_with_reads(&self, env: &dyn Environment) -> Result<(String, Vec<ViewRead>)> {
        deparse::stored(env, &|printer| {
            printer.at(self.site, &self.relations);
            if self.is_numeric_key { printer.numeric_key(&self.expr) } else { printer.without_implicit_casts(&self.expr) }
        })
    }

    /// Prints the expression in the form that the catalog stores.
    pub fn stored(&self, env: &dyn Environment) -> Result<String> {
        Ok(self.stored_with_reads(env)?.0)
    }

    /// Prints the expression as `pg_get_expr` shows it.
    pub fn shown(&self, env: &dyn Environment, pretty: bool) -> Result<String> {
        let mut printer = Printer::shown(env).pretty(pretty);
        printer.at(self.site, &self.relations);
        printer.expression(&self.expr)
    }

    /// Returns the ids of the columns that the expression reads, without duplicates, in the order of first use.
    pub fn ids(&self) -> Vec<Id> {
        let mut ids = vec![];
        self.expr.walk(&mut |node| {
            if let Node::Expr(Expr { kind: ExprKind::Column(id), .. }) = node
                && !ids.contains(id)
            {
                ids.push(*id);
            }
            true
        });
        ids
    }

    /// Returns the columns of its own table that the expression reads.
    pub fn columns(&self) -> Vec<ColumnId> {
        let find = |id: Id| {
            self.relations.iter().find_map(|relation| {
                let Source::Table(table) = &relation.source else { return None };
                Some(table.def.columns[relation.columns.iter().position(|column| column.id == id)?].id)
            })
        };
        self.ids().into_iter().filter_map(find).collect()
    }

    /// Prepares the expression for evaluation over a batch of its relations' columns: applies its collations, and expands whole rows and
    /// `tableoid`.
    pub fn expand_hidden_columns(&mut self) {
        self.expr = self.collated.take().unwrap_or_else(|| self.expr.take());
        for relation in &self.relations {
            let Source::Table(table) = &relation.source else { continue };
            let fields = || relation.columns.iter().map(|column| (column.name.clone(), column.expr())).collect();
            self.expr.walk_mut(&mut replacing(|expr| match expr.as_column()? {
                id if id == HiddenColumn::WholeRow.id(relation.id) => Some(Expr::new(ExprKind::Row(fields()), expr.ty)),
                id if id == HiddenColumn::TableOid.id(relation.id) => Some(Expr::integer(table.def.id.0.into(), Type::OID)),
                _ => None,
            }));
        }
    }
}
