//! Compiles a bound expression into nodes: the leaves and the control forms here, the others in the modules beside this one.

use std::sync::Arc;

use quire_binder::tree::{self, Choice, Constant, Expr, ExprKind, Id, Step, Test};
use quire_binder::{Result, Type};
use quire_types::{Catalog, SqlType};
use quire_values::TimeContext;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::planner::parameters::is_anonymous;
use crate::program::expr::Resolver;
use crate::program::expr::kernel::Extent;
use crate::program::expr::node::{Case, Kind, Node, Traits, truth};
use crate::transaction::scope::ScopeCell;

/// The maximum depth of a compiled expression, since nodes are evaluated recursively without a stack check. A deeper subtree is evaluated
/// as a whole by Arrow kernels.
const DEPTH_MAX: usize = 64;

pub(crate) struct Compiler<'a> {
    pub(crate) cell: &'a ScopeCell,
    pub(crate) catalog: Arc<Catalog>,
    resolver: &'a mut dyn Resolver,
    /// The column that stands for the operand of the innermost CASE.
    operand: Option<Id>,
    depth: usize,
}

pub(crate) fn not_compiled(what: &str) -> SqlError {
    SqlError::unsupported(format!("{what} in this place"))
}

impl<'a> Compiler<'a> {
    pub(crate) fn new(cell: &'a ScopeCell, resolver: &'a mut dyn Resolver) -> Compiler<'a> {
        Compiler { cell, catalog: cell.catalog(), resolver, operand: None, depth: 0 }
    }

    /// Returns the `SqlType` in which values of a bound type are stored.
    pub(crate) fn held(&self, ty: Type) -> Result<SqlType> {
        ty.sql_type(&self.catalog).ok_or_else(|| SqlError::unsupported(format!("the type {}", ty.name(&self.catalog))))
    }

    /// Returns a type's storage type, or `None` if the type only borrows the representation of another, as `xid` does. Also `None` for
    /// `bpchar`, whose trailing blanks the scalar forms of texts would count.
    pub(super) fn plain(&self, ty: Type) -> Option<SqlType> {
        ty.sql_type(&self.catalog).filter(|held| ty == Type::UNKNOWN || !held.has_blanks() && Type::of(*held).is(ty.base(&self.catalog)))
    }

    /// Returns a time context with the session's time zone, style and types, but no current time.
    pub(super) fn time_context(&self) -> TimeContext<'static> {
        let planning = self.cell.settings().lock().in_force().planning.clone();
        self.cell.types.add_to_context(TimeContext::new(planning.time_zone.to_string(), 0).styled(planning.style))
    }

    pub(crate) fn node(&mut self, expr: &Expr) -> Result<Node> {
        let varying = |kind, traits| Ok(Node { kind, traits: Traits::VARIES | traits });
        match &expr.kind {
            ExprKind::Column(id) if self.operand == Some(*id) => varying(Kind::Operand, Traits::NONE),
            ExprKind::Column(id) => varying(Kind::Slot(self.resolver.slot(*id).ok_or_else(|| not_compiled("a column"))?), Traits::NONE),
            ExprKind::Subquery(..) => {
                varying(Kind::Subquery(self.resolver.subquery(expr).ok_or_else(|| not_compiled("a subquery"))?), Traits::AWAITS)
            }
            ExprKind::Parameter(place) => self.checked(Node { kind: Kind::Parameter(*place), traits: Traits::NONE }, expr.ty),
            ExprKind::Constant(Constant::Null) => self.held(expr.ty).map(|_| Node::constant(RowValue::Null)),
            ExprKind::Constant(constant) => self.checked(Node::constant(self.constant(constant, expr.ty)?), expr.ty),
            _ => {
                quire_kit::cancel::check().map_err(|_| SqlError::cancelled())?;
                self.depth += 1;
                let node = self.inner_node(expr);
                self.depth -= 1;
                node
            }
        }
    }

    pub(crate) fn nodes(&mut self, exprs: &[Expr]) -> Result<Vec<Node>> {
        exprs.iter().map(|expr| self.node(expr)).collect()
    }

    pub(super) fn nodes_as(&mut self, exprs: &[Expr], ty: Type) -> Result<Vec<Node>> {
        exprs.iter().map(|expr| self.node_as(expr, ty)).collect()
    }

    #[recursive::recursive]
    fn inner_node(&mut self, expr: &Expr) -> Result<Node> {
        match &expr.kind {
            ExprKind::Grouping(_) => Err(not_compiled("GROUPING")),
            ExprKind::Call(call) => self.call(call, expr),
            _ if self.depth > DEPTH_MAX => self.kernel(expr, Extent::Subtree),
            ExprKind::Collate(value, _) => self.node(value),
            ExprKind::Operator(operator, operands) => self.operator(operator, operands, expr),
            ExprKind::Cast(value, context) => self.cast(value, expr.ty, *context),
            ExprKind::And(terms) => Ok(connective(false, self.nodes(terms)?)),
            ExprKind::Or(terms) => Ok(connective(true, self.nodes(terms)?)),
            ExprKind::Not(value) => Ok(Node::direct(vec![self.node(value)?], |values, _| Ok(truth(values[0].as_bool().map(|is| !is))))),
            ExprKind::Is(row, test) if row.ty.is_row(&self.catalog) => self.row_test(row, *test == Test::Null),
            ExprKind::Is(value, test) => Ok(tested(self.node(value)?, *test)),
            ExprKind::Case(case) if case.branches.len() == 1 && case.otherwise.as_constant() == Some(&Constant::Null) => {
                self.case(case, expr.ty)
            }
            // Lowering gives the alternative records a common Arrow type.
            ExprKind::Case(_) | ExprKind::Choice(..) | ExprKind::Array(_) if is_anonymous(expr.ty) => self.kernel(expr, Extent::Subtree),
            ExprKind::Case(case) => self.case(case, expr.ty),
            ExprKind::Choice(Choice::Coalesce, values) => {
                let values = self.nodes_as(values, expr.ty)?;
                Ok(Node { traits: Traits::of(&values), kind: Kind::Coalesce(values) })
            }
            ExprKind::Choice(choice, values) => self.extreme(*choice == Choice::Greatest, values, expr.ty),
            ExprKind::Distinct(..) | ExprKind::NullIf(..) | ExprKind::Quantified(..) | ExprKind::RowComparison(_) => self.comparing(expr),
            ExprKind::Array(elements) => self.array(elements, expr),
            ExprKind::Row(fields) => self.row(fields, expr),
            ExprKind::Part(row, Step::Field(place, _)) => self.field(row, *place, expr.ty),
            ExprKind::Part(array, Step::Subscripts(subscripts)) => self.element(array, subscripts, expr),
            _ => self.kernel(expr, Extent::Node),
        }
    }

    fn constant(&self, constant: &Constant, ty: Type) -> Result<RowValue> {
        match (constant, self.held(ty)?) {
            (Constant::Null, _) => Ok(RowValue::Null),
            (Constant::Boolean(truth), _) => Ok(RowValue::Bool(*truth)),
            (Constant::Integer(number), SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Oid | SqlType::Reg(_)) => {
                Ok(RowValue::Int(*number))
            }
            (Constant::Integer(number), held) => RowValue::parse(&number.to_string(), held, &|| self.time_context()),
            (Constant::Text(text), SqlType::Text | SqlType::Varchar(_) | SqlType::Enum(_)) => Ok(RowValue::text(text)),
            (Constant::Text(text), held) => RowValue::parse(text, held, &|| self.time_context()),
        }
    }

    fn case(&mut self, case: &tree::Case, ty: Type) -> Result<Node> {
        let operand = case.operand.as_ref().map(|(_, operand)| self.node(operand)).transpose()?;
        let (outer, mut branches) = (self.operand, vec![]);
        self.operand = case.operand.as_ref().map(|(id, _)| *id).or(outer);
        for [condition, result] in &case.branches {
            branches.push([self.node(condition)?, self.node_as(result, ty)?]);
        }
        let otherwise = self.node_as(&case.otherwise, ty)?;
        self.operand = outer;
        let traits = otherwise.traits | Traits::of(branches.iter().flatten().chain(&operand));
        Ok(Node { traits, kind: Kind::Case(Box::new(Case { operand, branches, otherwise })) })
    }
}

fn connective(decisive: bool, terms: Vec<Node>) -> Node {
    Node { traits: Traits::of(&terms), kind: Kind::Connective(decisive, terms) }
}

fn tested(value: Node, test: Test) -> Node {
    Node::direct(vec![value], move |values, _| {
        Ok(RowValue::Bool(match test {
            Test::Null | Test::Unknown => values[0].is_null(),
            Test::NotNull | Test::NotUnknown => !values[0].is_null(),
            Test::True => values[0].is_true(),
            Test::NotTrue => !values[0].is_true(),
            Test::False => values[0].as_bool() == Some(false),
            Test::NotFalse => values[0].as_bool() != Some(false),
        }))
    })
}
