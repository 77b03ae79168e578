//! The clauses of queries: WITH, SELECT, FROM, joins, ORDER BY and the limits.
//!
//! The binder carries out a few forms that PostgreSQL does not have: QUALIFY, `* EXCLUDE`, GROUP BY ALL, UNION BY NAME, and ASOF, semi and
//! anti joins. They pass.

use quire_error::SqlError;
use sqlparser::ast::{
    Cte, Distinct, Fetch, GroupByExpr, Join, JoinConstraint, JoinOperator, LimitClause, LockClause, NamedWindowDefinition, NamedWindowExpr,
    Offset, OrderBy, OrderByKind, Query, Select, SelectFlavor, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, SetOperator,
    SetQuantifier, TableAlias, TableAliasColumnDef, TableFactor, TableFunctionArgs, TableSample, TableSampleKind, TableSampleQuantity,
    TableSampleSeed, TableSampleUnit, TableWithJoins, Values, WildcardAdditionalOptions, With,
};

use crate::clauses::{expressions, refuse, syntax_error};

pub(super) fn query(query: &Query) -> Result<(), SqlError> {
    let Query { with, body, order_by, limit_clause, fetch, locks, for_clause, settings, format_clause, pipe_operators } = query;
    refuse(&[
        (for_clause.is_some(), "FOR"),
        (settings.is_some(), "SETTINGS"),
        (format_clause.is_some(), "FORMAT"),
        (!pipe_operators.is_empty(), "|>"),
    ])?;
    if let Some(With { with_token: _, recursive, cte_tables }) = with {
        for Cte { alias, query, from, materialized: _, closing_paren_token: _ } in cte_tables {
            // A recursion pairs its columns by position.
            let is_by_name = matches!(query.body.as_ref(), SetExpr::SetOperation { left: _, op: _, set_quantifier, right: _ } if by_name(set_quantifier));
            refuse(&[(from.is_some(), "FROM"), (*recursive && is_by_name, "BY")])?;
            alias_without_types(alias)?;
        }
    }
    set_operations(body)?;
    if let Some(OrderBy { kind, interpolate }) = order_by {
        refuse(&[(interpolate.is_some(), "INTERPOLATE")])?;
        match kind {
            OrderByKind::Expressions(keys) => keys.iter().try_for_each(expressions::sort_key)?,
            OrderByKind::All(_) => return Err(syntax_error("ALL")),
        }
    }
    locks.iter().for_each(|LockClause { lock_type: _, of: _, nonblock: _ }| ());
    limits(limit_clause.as_ref(), fetch.as_ref())
}

fn limits(limit: Option<&LimitClause>, fetch: Option<&Fetch>) -> Result<(), SqlError> {
    if let Some(Fetch { with_ties: _, percent, quantity: _ }) = fetch {
        refuse(&[(*percent, "PERCENT")])?;
    }
    match limit {
        None => Ok(()),
        Some(LimitClause::LimitOffset { limit, offset: None | Some(Offset { value: _, rows: _ }), limit_by }) => {
            refuse(&[(!limit_by.is_empty(), "BY"), (limit.is_some() && fetch.is_some(), "FETCH")])
        }
        Some(LimitClause::OffsetCommaLimit { offset: _, limit: _ }) => Err(syntax_error(",")),
    }
}

/// Checks the set operations of a query body, for which the visitor has no hook. A long chain is left-deep, so only the right operands are
/// checked recursively.
fn set_operations(mut body: &SetExpr) -> Result<(), SqlError> {
    loop {
        match body {
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                match op {
                    SetOperator::Union => {}
                    SetOperator::Except | SetOperator::Intersect => refuse(&[(by_name(set_quantifier), "BY")])?,
                    SetOperator::Minus => return Err(syntax_error(op)),
                }
                set_operations(right)?;
                body = left;
            }
            SetExpr::Values(Values { explicit_row: _, value_keyword: _, rows: _ })
            | SetExpr::Select(_)
            | SetExpr::Query(_)
            | SetExpr::Insert(_)
            | SetExpr::Update(_)
            | SetExpr::Delete(_)
            | SetExpr::Merge(_) => return Ok(()),
            // `rewrite::table` has rewritten TABLE wherever a query may appear.
            SetExpr::Table(_) => return Err(SqlError::unsupported("TABLE in this place")),
        }
    }
}

fn by_name(quantifier: &SetQuantifier) -> bool {
    match quantifier {
        SetQuantifier::None | SetQuantifier::All | SetQuantifier::Distinct => false,
        SetQuantifier::ByName | SetQuantifier::AllByName | SetQuantifier::DistinctByName => true,
    }
}

pub(super) fn select(select: &Select) -> Result<(), SqlError> {
    let Select {
        select_token: _,
        // Hints are comments to PostgreSQL.
        optimizer_hints: _,
        distinct: None | Some(Distinct::All | Distinct::Distinct | Distinct::On(_)),
        select_modifiers,
        top,
        top_before_distinct: _,
        projection,
        exclude,
        into,
        from,
        lateral_views,
        prewhere,
        selection: _,
        connect_by,
        group_by: GroupByExpr::All(group_modifiers) | GroupByExpr::Expressions(_, group_modifiers),
        cluster_by,
        distribute_by,
        sort_by,
        having: _,
        named_window,
        qualify: _,
        window_before_qualify: _,
        value_table_mode,
        flavor,
    } = select;
    refuse(&[
        (select_modifiers.is_some(), "SELECT"),
        (top.is_some(), "TOP"),
        (exclude.is_some(), "EXCLUDE"),
        (!lateral_views.is_empty(), "LATERAL"),
        (prewhere.is_some(), "PREWHERE"),
        (!connect_by.is_empty(), "CONNECT"),
        (!cluster_by.is_empty(), "CLUSTER"),
        (!distribute_by.is_empty(), "DISTRIBUTE"),
        (!sort_by.is_empty(), "SORT"),
        (value_table_mode.is_some(), "AS"),
        (*flavor != SelectFlavor::Standard, "FROM"),
    ])?;
    group_modifiers.first().map_or(Ok(()), |modifier| Err(syntax_error(modifier)))?;
    // `select_into` has made CREATE TABLE AS of the statement's own INTO.
    if into.is_some() {
        return Err(SqlError::syntax("SELECT ... INTO is not allowed here"));
    }
    projection.iter().try_for_each(select_item)?;
    from.iter().try_for_each(joins)?;
    named_window.iter().try_for_each(|NamedWindowDefinition(_, window)| match window {
        NamedWindowExpr::WindowSpec(window) => expressions::window(window),
        NamedWindowExpr::NamedWindow(_) => Ok(()),
    })
}

pub(super) fn select_item(item: &SelectItem) -> Result<(), SqlError> {
    match item {
        SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { expr: _, alias: _ } => Ok(()),
        SelectItem::ExprWithAliases { expr: _, aliases: _ } => Err(syntax_error("(")),
        SelectItem::Wildcard(options) => refuse(&[(options.opt_alias.is_some(), "AS")]).and_then(|()| wildcard(options)),
        SelectItem::QualifiedWildcard(
            SelectItemQualifiedWildcardKind::ObjectName(_) | SelectItemQualifiedWildcardKind::Expr(_),
            options,
        ) => wildcard(options),
    }
}

fn wildcard(options: &WildcardAdditionalOptions) -> Result<(), SqlError> {
    // The alias of `t.* AS a` has no effect in PostgreSQL either.
    let WildcardAdditionalOptions { wildcard_token: _, opt_ilike, opt_exclude, opt_except, opt_replace, opt_rename, opt_alias } = options;
    refuse(&[
        (opt_ilike.is_some(), "ILIKE"),
        (opt_exclude.is_some() && opt_alias.is_some(), "AS"),
        (opt_except.is_some(), "EXCEPT"),
        (opt_replace.is_some(), "REPLACE"),
        (opt_rename.is_some(), "RENAME"),
    ])
}

/// Rejects the join operators and constraints that Quire lacks. The caller's tree traversal visits the joined relations.
pub(super) fn joins(TableWithJoins { relation: _, joins }: &TableWithJoins) -> Result<(), SqlError> {
    for join in joins {
        let Join { relation: _, global, join_operator } = join;
        refuse(&[(*global, "GLOBAL")])?;
        match join_operator {
            JoinOperator::Join(constraint)
            | JoinOperator::Inner(constraint)
            | JoinOperator::Left(constraint)
            | JoinOperator::LeftOuter(constraint)
            | JoinOperator::Right(constraint)
            | JoinOperator::RightOuter(constraint)
            | JoinOperator::FullOuter(constraint)
            | JoinOperator::LeftSemi(constraint)
            | JoinOperator::RightSemi(constraint)
            | JoinOperator::LeftAnti(constraint)
            | JoinOperator::RightAnti(constraint)
            | JoinOperator::AsOf { match_condition: _, constraint } => match constraint {
                JoinConstraint::Using(columns) => refuse(&[(columns.iter().any(|column| column.0.len() > 1), ".")])?,
                // `rewrite::queries` has moved the alias into a list of plain names.
                JoinConstraint::UsingAlias(_, _) => return Err(syntax_error("AS")),
                JoinConstraint::On(_) | JoinConstraint::Natural | JoinConstraint::None => {}
            },
            JoinOperator::CrossJoin(JoinConstraint::None) => {}
            _ => return Err(syntax_error(join)),
        }
    }
    Ok(())
}

pub(super) fn table_factor(factor: &TableFactor) -> Result<(), SqlError> {
    match factor {
        // On a table, `with_ordinality` is the mark for ONLY.
        TableFactor::Table {
            name: _,
            alias,
            args,
            with_hints,
            version,
            with_ordinality: _,
            partitions,
            json_path,
            sample,
            index_directives,
            inheritance,
        } => {
            refuse(&[
                (!with_hints.is_empty(), "WITH"),
                (version.is_some(), "FOR"),
                (!partitions.is_empty(), "PARTITION"),
                (json_path.is_some(), "["),
                (!index_directives.is_empty(), "INDEX"),
                (inheritance.is_some(), "ONLY"),
            ])?;
            match args {
                None => alias.iter().try_for_each(alias_without_types).and_then(|()| sample.iter().try_for_each(table_sample)),
                Some(TableFunctionArgs { args, settings }) => {
                    refuse(&[(settings.is_some(), "SETTINGS"), (sample.is_some(), "TABLESAMPLE")])?;
                    args.iter().try_for_each(expressions::argument)?;
                    alias.iter().try_for_each(alias_of_function)
                }
            }
        }
        TableFactor::Derived { lateral: _, subquery: _, alias, sample } => {
            refuse(&[(sample.is_some(), "TABLESAMPLE")])?;
            alias.iter().try_for_each(alias_without_types)
        }
        TableFactor::Function { lateral: _, name: _, args, with_ordinality: _, alias } => {
            args.iter().try_for_each(expressions::argument)?;
            alias.iter().try_for_each(alias_of_function)
        }
        TableFactor::UNNEST { alias, array_exprs: _, with_offset, with_offset_alias, with_ordinality: _ } => {
            refuse(&[(*with_offset || with_offset_alias.is_some(), "OFFSET")])?;
            alias.iter().try_for_each(alias_of_function)
        }
        TableFactor::NestedJoin { table_with_joins, alias } => {
            joins(table_with_joins)?;
            alias.iter().try_for_each(alias_without_types)
        }
        TableFactor::JsonTable { json_expr: _, json_path: _, columns: _, alias: _ } => Err(syntax_error("JSON_TABLE")),
        TableFactor::XmlTable { namespaces: _, row_expression: _, passing: _, columns: _, alias: _ } => {
            Err(SqlError::unsupported("XMLTABLE"))
        }
        other => Err(syntax_error(other)),
    }
}

fn alias_of_function(TableAlias { explicit: _, name: _, columns, at }: &TableAlias) -> Result<(), SqlError> {
    refuse(&[(at.is_some(), "AT")])?;
    columns.iter().flat_map(|TableAliasColumnDef { name: _, data_type }| data_type).try_for_each(expressions::data_type)
}

/// Checks a table alias and rejects column types in it, which only the alias of a function may have.
fn alias_without_types(TableAlias { explicit: _, name: _, columns, at }: &TableAlias) -> Result<(), SqlError> {
    refuse(&[(at.is_some(), "AT")])?;
    columns.iter().find_map(|TableAliasColumnDef { name: _, data_type }| data_type.as_ref()).map_or(Ok(()), |ty| Err(syntax_error(ty)))
}

fn table_sample(sample: &TableSampleKind) -> Result<(), SqlError> {
    let (TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) = sample;
    // The binder refuses the methods that PostgreSQL lacks.
    let TableSample { modifier: _, name: _, quantity, seed: None | Some(TableSampleSeed { modifier: _, value: _ }), bucket, offset } =
        sample.as_ref();
    let counts_rows = |TableSampleQuantity { parenthesized: _, value: _, unit }: &TableSampleQuantity| match unit {
        None | Some(TableSampleUnit::Percent) => false,
        Some(TableSampleUnit::Rows) => true,
    };
    refuse(&[(quantity.as_ref().is_some_and(counts_rows), "ROWS"), (bucket.is_some(), "BUCKET"), (offset.is_some(), "OFFSET")])
}
