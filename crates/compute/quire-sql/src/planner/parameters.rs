//! The parameters of a statement: their types and names for the binder, and their values as constants of the bound tree.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field};
use quire_binder::tree::walk::{VisitMut, replacing};
use quire_binder::tree::{CastContext, Constant, Expr, ExprKind, Position, Query, Statement, Step};
use quire_binder::{Binder, Environment, FunctionArguments, Options, Type, VariableConflict, Variables};
use quire_error::sqlstate;
use quire_types::{Catalog, Collation, FunctionDef, SqlType};

use crate::SqlError;
use crate::base::constants;
use crate::base::parameter_values::names_objects;
use crate::base::result::ParamValue;
use crate::base::row_value::RowValue;
use crate::lower::environment::{LiteralContext, SessionEnvironment};
use crate::planner::row_parameters::RowParameter;
use crate::transaction::scope::ScopeCell;

/// The parameters of a statement: their types, values and origin.
#[derive(Clone, Default)]
pub(crate) struct Parameters {
    pub(crate) types: Vec<Type>,
    /// The values of the parameters; empty if the statement is only described. A row value may be a struct.
    pub(crate) values: Vec<ParamValue>,
    pub(crate) sender: StatementOrigin,
    /// The parameters that stand for nonexistent fields of PL/pgSQL records, each with the error to raise if a statement reads it.
    pub(crate) missing: Vec<(usize, SqlError)>,
    /// The PL/pgSQL row variables whose fields are passed as separate parameters.
    pub(crate) rows: Vec<RowParameter>,
    /// The collations of the arguments of a SQL function, or of the variables of PL/pgSQL.
    pub(crate) collations: Vec<(usize, Collation)>,
}

/// Where a statement comes from.
#[derive(Clone, Default)]
pub(crate) enum StatementOrigin {
    /// The statement comes from a client or from PL/pgSQL's EXECUTE. Its parameters are numbered, not named.
    #[default]
    Client,
    /// A named prepared statement. Its literals keep the meaning that they had when it was prepared.
    Prepared(LiteralContext),
    /// The statement is in the body of this SQL function.
    Function(Arc<FunctionDef>),
    /// The statement is in the body of a PL/pgSQL function. Holds the dotted name of each parameter.
    Procedural(Arc<[Vec<String>]>, VariableConflict),
}

impl Parameters {
    pub(crate) fn new(types: Vec<Type>, values: Vec<ParamValue>, sender: StatementOrigin) -> Parameters {
        Parameters { types, values, sender, ..Parameters::default() }
    }

    pub(crate) fn environment<'a>(&self, cell: &'a ScopeCell) -> SessionEnvironment<'a> {
        match &self.sender {
            StatementOrigin::Prepared(literals) => SessionEnvironment::new(cell).with_literals(literals.clone()),
            _ => SessionEnvironment::new(cell),
        }
    }

    /// Creates a binder that knows the statement's parameters.
    pub(crate) fn binder<'a>(&'a self, env: &'a dyn Environment, options: Options<'a>) -> Binder<'a> {
        let has_records = self.types.iter().any(|ty| is_anonymous(*ty));
        let has_names = matches!(self.sender, StatementOrigin::Function(_) | StatementOrigin::Procedural(..));
        let variables = (has_names || has_records).then_some(self as &dyn Variables);
        Binder::new(env, Options { variables, ..options }, self.types.clone())
    }

    /// Replaces the parameters in a bound statement with their values, as constants.
    pub(crate) fn substitute(&self, statement: &mut Statement, env: &SessionEnvironment<'_>) -> Result<(), SqlError> {
        self.spread_rows(statement);
        put_constants(&mut |visit| statement.walk_mut(visit), self.values.len(), &|place, _| Ok(self.values[place].clone()), env)
    }

    /// Returns a copy of the parameters with the given values, for a statement that is bound anew for each execution.
    pub(crate) fn with_values(&self, values: &[RowValue], catalog: &Catalog) -> Result<Parameters, SqlError> {
        let values = values.iter().zip(&self.types).map(|(value, ty)| to_array(value, *ty, catalog)).collect::<Result<_, _>>()?;
        Ok(Parameters { values, ..self.clone() })
    }

    /// Finds the parameter that a dotted name begins with. Returns its index, and how many parts of the name matched.
    fn place_of(&self, name: &[String]) -> Option<(usize, usize)> {
        match (&self.sender, name) {
            (StatementOrigin::Procedural(names, _), _) => {
                let prefixes = names.iter().enumerate().filter(|(_, known)| name.starts_with(known));
                prefixes.map(|(place, known)| (place, known.len())).max_by_key(|(_, parts)| *parts)
            }
            (_, [number]) if let Some(digits) = number.strip_prefix('$') => Some((digits.parse::<usize>().ok()?.checked_sub(1)?, 1)),
            (StatementOrigin::Function(function), _) => FunctionArguments(function).place_of(name),
            _ => None,
        }
    }
}

impl Variables for Parameters {
    fn find(&self, binder: &mut Binder<'_>, name: &[String], at: Position) -> Result<Option<Expr>, SqlError> {
        let Some((place, parts)) = self.place_of(name).filter(|(place, _)| self.types.get(*place).is_some_and(|ty| *ty != Type::UNKNOWN))
        else {
            return match (&self.sender, name) {
                (StatementOrigin::Procedural(..), [number]) if number.starts_with('$') => {
                    Err(at.error(sqlstate::UNDEFINED_PARAMETER, format!("there is no parameter {number}")))
                }
                _ => Ok(None),
            };
        };
        if let Some((_, error)) = self.missing.iter().find(|(missing, _)| *missing == place) {
            return Err(error.clone());
        }
        let value = Expr::new(ExprKind::Parameter(place), self.bound_type(binder, place)).at(at);
        if let Some((_, collation)) = self.collations.iter().find(|(collated, _)| *collated == place) {
            binder.note_parameter_collation(place, collation);
        }
        binder.variable(value, &name[parts..])
    }

    fn conflict(&self) -> VariableConflict {
        if let StatementOrigin::Procedural(_, conflict) = self.sender { conflict } else { VariableConflict::UseColumn }
    }
}

/// Replaces the parameters in a bound query with `values`, as constants.
pub(crate) fn substitute_values(query: &mut Query, values: &[RowValue], cell: &ScopeCell) -> Result<(), SqlError> {
    let env = SessionEnvironment::new(cell);
    put_constants(&mut |visit| query.walk_mut(visit), values.len(), &|place, ty| to_array(&values[place], ty, &env.catalog), &env)
}

/// Replaces the parameters in a bound statement with `values`, as constants.
pub(crate) fn substitute_values_in(statement: &mut Statement, values: &[RowValue], cell: &ScopeCell) -> Result<(), SqlError> {
    let env = SessionEnvironment::new(cell);
    put_constants(&mut |visit| statement.walk_mut(visit), values.len(), &|place, ty| to_array(&values[place], ty, &env.catalog), &env)
}

/// Replaces the first `count` parameters with constants, in the bound tree that `walk` traverses.
fn put_constants(
    walk: &mut dyn FnMut(&mut VisitMut<'_>),
    count: usize,
    value: &dyn Fn(usize, Type) -> Result<ArrayRef, SqlError>,
    env: &SessionEnvironment<'_>,
) -> Result<(), SqlError> {
    let (mut known, mut failure) = (vec![None; count], None);
    if count > 0 {
        walk(&mut replacing(|expr| {
            let value = match &expr.kind {
                ExprKind::Parameter(n) => {
                    let read = || value(*n, expr.ty).and_then(|value| constant(&value, expr.ty, env));
                    known.get_mut(*n)?.get_or_insert_with(read).clone()
                }
                ExprKind::Part(row, Step::Field(place, _))
                    if let ExprKind::Parameter(n) = row.kind
                        && n < count =>
                {
                    // After an error the walk goes on to the parameter itself, and reports the error there.
                    let row = value(n, row.ty).ok().filter(|row| row.is_valid(0))?;
                    constant(row.as_struct_opt()?.columns().get(*place)?, expr.ty, env)
                }
                _ => return None,
            };
            value.map_err(|error| failure = Some(error)).ok().map(|value| value.at(expr.at))
        }));
    }
    failure.map_or(Ok(()), Err)
}

/// Converts a parameter's value to a one-row array. An object name given for a `reg*` type stays text.
fn to_array(value: &RowValue, ty: Type, catalog: &Catalog) -> Result<ArrayRef, SqlError> {
    let held = ty.sql_type(catalog).filter(|held| !names_objects(*held) || value.as_str().is_none());
    value.to_array(held.unwrap_or(SqlType::Text))
}

/// Whether a type is `record` or `record[]`.
pub(crate) fn is_anonymous(ty: Type) -> bool {
    matches!(ty.plain(), Type::RECORD | Type::RECORD_ARRAY)
}

fn type_of(field: &Field) -> Type {
    Type::of(SqlType::of_rows(field).or_else(|| SqlType::of_field(field)).unwrap_or(SqlType::Text))
}

/// Returns `ty` with the fields of an anonymous record registered in the binder. The fields are known only from the value's Arrow type.
#[recursive::recursive]
pub(super) fn with_fields(binder: &mut Binder<'_>, ty: Type, value: &DataType) -> Type {
    match (ty, value) {
        (Type::RECORD, DataType::Struct(fields)) => {
            let fields =
                fields.iter().map(|field| (field.name().clone(), with_fields(binder, type_of(field), field.data_type()))).collect();
            binder.record_type(fields)
        }
        (Type::RECORD_ARRAY, DataType::List(item)) => ty.with_modifier(with_fields(binder, Type::RECORD, item.data_type()).modifier),
        _ => ty,
    }
}

/// Converts the value of a one-row array to a constant expression of type `ty`.
#[recursive::recursive]
fn constant(value: &ArrayRef, ty: Type, env: &SessionEnvironment<'_>) -> Result<Expr, SqlError> {
    let (catalog, held) = (&env.catalog, ty.sql_type(&env.catalog).unwrap_or(SqlType::Text));
    let is_name = matches!(held.element().unwrap_or(held), SqlType::Reg(_)) && value.data_type().is_string();
    let kind = match value.data_type() {
        _ if ty.is_domain(catalog) || ty.element(catalog).is_some_and(|element| element.is_domain(catalog)) => {
            ExprKind::Cast(Box::new(constant(value, Type::of(held), env)?), CastContext::Implicit)
        }
        DataType::Struct(fields) if is_anonymous(ty) && value.is_valid(0) => {
            let fields = fields.iter().zip(value.as_struct().columns());
            let fields = fields.map(|(field, value)| Ok((field.name().clone(), constant(value, type_of(field), env)?)));
            ExprKind::Row(fields.collect::<Result<_, SqlError>>()?)
        }
        DataType::List(_) if is_anonymous(ty) && value.is_valid(0) => {
            let (rows, row_type) = (value.as_list::<i32>().value(0), Type::RECORD.with_modifier(ty.modifier));
            ExprKind::Array((0..rows.len()).map(|at| constant(&rows.slice(at, 1), row_type, env)).collect::<Result<_, _>>()?)
        }
        _ => ExprKind::Constant(match constants::of_value(value, held, catalog) {
            Constant::Text(name) if is_name => env.read_literal(&name, ty)?,
            other => other,
        }),
    };
    Ok(Expr::new(kind, ty))
}
