//! Reads and validates PARTITION BY and FOR VALUES.

use std::sync::Arc;

use quire_binder::tree::CastContext;
use quire_binder::{Binder, Clause, Options, Type};
use quire_error::sqlstate;
use quire_operators::errors::datafusion_error;
use quire_segment::missing_datum;
use quire_syntax::identifiers::fold;
use quire_table::partitions::{Partitions, can_be_part, part_type};
use quire_types::{
    Catalog, Collation, ColumnDef, ColumnId, ConstraintKind, Datum, IndexKey, KeyPart, PartitionBound, PartitionKey, PartitionStrategy,
    RangeEnd, SqlType, TableDef, TableId,
};
use sqlparser::ast::{Expr, ForValues, Function, FunctionArg, FunctionArgExpr, FunctionArguments, PartitionBoundValue};

use crate::SqlError;
use crate::ddl::tables::expressions::key_part;
use crate::ddl::tables::table_builder::TableBuilder;
use crate::lower::Lowering;
use crate::lower::definitions::{collation_of, columns_read};
use crate::lower::environment::SessionEnvironment;
use crate::pg_catalog::objects::partitions::range_ends;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;

/// The most columns and expressions that a partition key may have, as in PostgreSQL.
const KEY_PARTS_MAX: usize = 32;

impl TableBuilder<'_> {
    /// Sets the partition key from PARTITION BY, which the parser represents as a function call.
    pub(crate) fn partitioned_by(&mut self, said: &Expr) -> Result<(), SqlError> {
        let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = said else {
            return Err(SqlError::syntax(format!("syntax error at or near \"{said}\"")));
        };
        let strategy = match name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default().as_str() {
            "range" => PartitionStrategy::Range,
            "list" => PartitionStrategy::List,
            "hash" => PartitionStrategy::Hash,
            other => {
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("unrecognized partitioning strategy \"{other}\"")));
            }
        };
        let mut parts = vec![];
        for argument in &list.args {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument else {
                return Err(SqlError::syntax(format!("syntax error at or near \"{argument}\"")));
            };
            parts.push(self.collated_part(expr, strategy)?);
        }
        if parts.is_empty() {
            return Err(SqlError::syntax("syntax error at or near \")\""));
        }
        if parts.len() > KEY_PARTS_MAX {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                format!("cannot partition using more than {KEY_PARTS_MAX} columns"),
            ));
        }
        if strategy == PartitionStrategy::List && parts.len() > 1 {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "cannot use \"list\" partition strategy with more than one column",
            ));
        }
        self.def.inheritance.key = Some(PartitionKey { strategy, parts });
        Ok(())
    }

    /// Binds one part of a partition key, with the collation that compares its bounds; see [`PartitionKey::parts`].
    fn collated_part(&self, mut expr: &Expr, strategy: PartitionStrategy) -> Result<IndexKey, SqlError> {
        let mut written = None;
        while let Expr::Nested(inner) | Expr::Collate { expr: inner, .. } = expr {
            if let Expr::Collate { collation, .. } = expr {
                written.get_or_insert(collation);
            }
            expr = inner;
        }
        let part = self.key_part(expr)?;
        let ty = part_type(&self.def, &part);
        let own = match written {
            Some(name) => self.resolver.collation(name, ty)?.or_else(|| Collation::builtin("default").cloned()),
            None => collation_of(&self.cell, &self.def, &part)?,
        };
        let has_rules = ty.is_collatable() && (ty != SqlType::Name || own.is_some());
        let rules = self.resolver.catalog.linguistic(own.as_ref()).filter(|_| has_rules);
        let is_hashed = strategy == PartitionStrategy::Hash;
        if is_hashed && rules.as_ref().is_some_and(|rules| !rules.is_deterministic) {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "nondeterministic collations are not supported for hash partition keys",
            ));
        }
        let collation = rules.filter(|_| !is_hashed).or(own.filter(|_| written.is_some()));
        Ok(IndexKey { collation, ..IndexKey::new(part) })
    }

    fn key_part(&self, expr: &Expr) -> Result<KeyPart, SqlError> {
        match expr {
            // The table's own name stands for its whole row.
            Expr::Identifier(ident) if fold(ident) != self.def.name || self.def.column_index(&self.def.name).is_some() => {
                let name = fold(ident);
                let found = self.def.columns.iter().find(|column| column.name == name);
                let missing =
                    || SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" named in partition key does not exist"));
                Ok(KeyPart::Column(found.ok_or_else(missing)?.id))
            }
            expr => key_part(&self.cell, &self.def, Clause::PartitionKey, expr),
        }
    }
}

/// Checks that each unique key of a partitioned table includes the partition key, so that equal keys are in one partition. Fails with
/// 0A000, also for an exclusion constraint.
pub(crate) fn check_keys(table: &TableDef) -> Result<(), SqlError> {
    let Some(key) = &table.inheritance.key else { return Ok(()) };
    for constraint in table.constraints.iter().filter(|constraint| constraint.kind.is_unique() || constraint.kind.exclusion().is_some()) {
        let what = match &constraint.kind {
            ConstraintKind::PrimaryKey(_) => "PRIMARY KEY",
            kind if kind.exclusion().is_some() => {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "exclusion constraints are not supported on partitioned tables",
                ));
            }
            _ => "UNIQUE",
        };
        let columns = constraint.kind.index_columns().unwrap_or_default();
        for part in &key.parts {
            match &part.part {
                KeyPart::Column(id) if columns.contains(id) && keeps_equal_together(table, *id, part) => {}
                KeyPart::Column(id) => {
                    let (name, column) = (&table.name, table.column(*id).map_or("", |column| &column.name));
                    let message = "unique constraint on partitioned table must include all partitioning columns";
                    let detail =
                        format!("{what} constraint on table \"{name}\" lacks column \"{column}\" which is part of the partition key.");
                    return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
                }
                KeyPart::Expression { .. } => {
                    let message = format!("unsupported {what} constraint with partition key definition");
                    let detail = format!("{what} constraints cannot be used when partition keys include expressions.");
                    return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
                }
            }
        }
    }
    Ok(())
}

/// Whether strings that are equal under a column's collation are routed to the same partition.
fn keeps_equal_together(table: &TableDef, column: ColumnId, part: &IndexKey) -> bool {
    table.column(column).and_then(ColumnDef::equality_collation).is_none_or(|own| part.collation.as_ref() == Some(own))
}

/// Checks that a table can be partitioned by its key. Fails with 42P17 for a generated column, and with 0A000 for an unsupported type or
/// unique key.
pub(crate) fn check_partition_key(table: &TableDef) -> Result<(), SqlError> {
    let Some(key) = &table.inheritance.key else { return Ok(()) };
    for part in &key.parts {
        let ty = part_type(table, &part.part);
        if let KeyPart::Column(id) = &part.part
            && let Some(column) = table.column(*id).filter(|column| matches!(column.generated, Some(quire_types::Generated::Stored(_))))
        {
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "cannot use generated column in partition key")
                .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
        }
        if !can_be_part(ty, key.strategy) {
            return Err(SqlError::unsupported(format!("partitioning by values of type {}", ty.name())));
        }
    }
    check_keys(table)
}

/// Converts FOR VALUES to the bound of a new partition, and checks that it is not empty and overlaps no other partition.
pub(crate) fn bound_of(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    partition: &str,
    said: &ForValues,
    catalog: &Catalog,
) -> Result<PartitionBound, SqlError> {
    let partitions = cx.engine.source.partitions.of(table, catalog)?;
    let bound = bind_bound(cx, table, &partitions, said)?;
    let named = |id: TableId| catalog.tables.get(&id).map(|table| table.name.clone()).unwrap_or_default();
    if partitions.is_empty(&bound)?
        && let PartitionBound::Range { from, to } = &bound
    {
        let [from, to] = [from, to].map(|ends| range_ends(table, ends, &cx.statement_time_context()));
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("empty range bound specified for partition \"{partition}\""),
        )
        .with_detail(format!("Specified lower bound ({from}) is greater than or equal to upper bound ({to}).")));
    }
    if let PartitionBound::Hash { modulus, .. } = bound {
        let divides = |other: u32| other.is_multiple_of(modulus) || modulus.is_multiple_of(other);
        if let Some((other, child)) = partitions.moduli().into_iter().find(|(other, _)| !divides(*other)) {
            let child = named(child);
            let detail = match modulus > other {
                true => {
                    format!("The new modulus {modulus} is not divisible by {other}, the modulus of existing partition \"{child}\".")
                }
                false => {
                    format!("The new modulus {modulus} is not a factor of {other}, the modulus of existing partition \"{child}\".")
                }
            };
            let message = "every hash partition modulus must be a factor of the next larger modulus";
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message).with_detail(detail));
        }
    }
    if let Some(other) = partitions.overlapping_partition(&bound)?.map(named) {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            match bound {
                PartitionBound::Default => format!("partition \"{partition}\" conflicts with existing default partition \"{other}\""),
                _ => format!("partition \"{partition}\" would overlap partition \"{other}\""),
            },
        ));
    }
    Ok(bound)
}

fn bind_bound(cx: &StatementContext, table: &TableDef, partitions: &Partitions, said: &ForValues) -> Result<PartitionBound, SqlError> {
    let invalid = |message: &str| Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    match (said, partitions.strategy()) {
        (ForValues::Default, PartitionStrategy::Hash) => invalid("a hash-partitioned table may not have a default partition"),
        (ForValues::Default, _) => Ok(PartitionBound::Default),
        (ForValues::In(values), PartitionStrategy::List) => {
            let mut found: Vec<Option<Datum>> = vec![];
            for value in values {
                let value = bound_value(cx, table, 0, value)?;
                if !found.contains(&value) {
                    found.push(value);
                }
            }
            Ok(PartitionBound::In(found))
        }
        (ForValues::From { from, to }, PartitionStrategy::Range) => {
            let parts = partitions.types().len();
            match (from.len() == parts, to.len() == parts) {
                (false, _) => invalid("FROM must specify exactly one value per partitioning column"),
                (_, false) => invalid("TO must specify exactly one value per partitioning column"),
                _ => Ok(PartitionBound::Range { from: bind_range_ends(cx, table, from)?, to: bind_range_ends(cx, table, to)? }),
            }
        }
        (ForValues::With { modulus, remainder }, PartitionStrategy::Hash) => {
            let (Ok(modulus), Ok(remainder)) = (u32::try_from(*modulus), u32::try_from(*remainder)) else {
                return invalid("modulus for hash partition must be an integer value greater than zero");
            };
            match modulus {
                0 => invalid("modulus for hash partition must be an integer value greater than zero"),
                _ if remainder >= modulus => invalid("remainder for hash partition must be less than modulus"),
                _ => Ok(PartitionBound::Hash { modulus, remainder }),
            }
        }
        (_, PartitionStrategy::List) => invalid("invalid bound specification for a list partition"),
        (_, PartitionStrategy::Range) => invalid("invalid bound specification for a range partition"),
        (_, PartitionStrategy::Hash) => invalid("invalid bound specification for a hash partition"),
    }
}

fn bind_range_ends(cx: &StatementContext, table: &TableDef, said: &[PartitionBoundValue]) -> Result<Vec<RangeEnd>, SqlError> {
    let mut ends: Vec<RangeEnd> = vec![];
    for (part, end) in said.iter().enumerate() {
        let end = match end {
            PartitionBoundValue::MinValue => RangeEnd::Min,
            PartitionBoundValue::MaxValue => RangeEnd::Max,
            PartitionBoundValue::Expr(expr) => match bound_value(cx, table, part, expr)? {
                Some(value) => RangeEnd::Value(value),
                None => return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "cannot specify NULL in range bound")),
            },
        };
        match (ends.last(), &end) {
            (Some(RangeEnd::Min), RangeEnd::Value(_) | RangeEnd::Max) => {
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, "every bound following MINVALUE must also be MINVALUE"));
            }
            (Some(RangeEnd::Max), RangeEnd::Value(_) | RangeEnd::Min) => {
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, "every bound following MAXVALUE must also be MAXVALUE"));
            }
            _ => ends.push(end),
        }
    }
    Ok(ends)
}

/// Evaluates a partition bound's expression as a value of the key part at index `part`. Returns `None` for NULL.
fn bound_value(cx: &StatementContext, table: &TableDef, part: usize, expr: &Expr) -> Result<Option<Datum>, SqlError> {
    let Some(key) = table.inheritance.key.as_ref().and_then(|key| key.parts.get(part)) else { return Ok(None) };
    let column = match &key.part {
        KeyPart::Column(id) => table.column(*id).cloned(),
        KeyPart::Expression { .. } => None,
    };
    let column = column.unwrap_or_else(|| ColumnDef::new(ColumnId(0), "expression", part_type(table, &key.part)));
    let env = SessionEnvironment::new(&cx.cell);
    let (mut binder, ty) = (Binder::new(&env, Options::default(), vec![]), Type::of_column(&column, &env.catalog));
    let value = binder.expr_in(expr, Clause::PartitionBound)?;
    let refusal = value.at.error(
        sqlstate::DATATYPE_MISMATCH,
        format!("specified value cannot be cast to type {} for column \"{}\"", binder.shown(ty), column.name),
    );
    let value = binder.coerce(value, ty, CastContext::Assignment)?.ok_or(refusal)?;
    let value = Lowering::new(&cx.context.state_ref().read(), &cx.cell).evaluate(&value)?;
    let value =
        value.ok_or_else(|| SqlError::unsupported("a partition bound that is no constant"))?.to_array().map_err(datafusion_error)?;
    if value.is_empty() || value.is_null(0) {
        return Ok(None);
    }
    missing_datum(&value).map(Some).ok_or_else(|| SqlError::unsupported(format!("a bound of type {}", column.ty.name())))
}

/// Returns the columns of a table's partition key, including the columns in its expressions.
pub(crate) fn key_columns(cell: &ScopeCell, table: &TableDef) -> Result<Vec<ColumnId>, SqlError> {
    let parts = table.inheritance.key.iter().flat_map(|key| &key.parts).map(|part| match &part.part {
        KeyPart::Column(id) => Ok(vec![*id]),
        KeyPart::Expression { sql, .. } => columns_read(cell, table, sql),
    });
    Ok(parts.collect::<Result<Vec<_>, _>>()?.concat())
}
