//! Queries of the system catalogs: operators, casts and functions that clients write there and that the planner lacks.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident, JoinOperator,
    ObjectName, Query, Select, SelectItem, SetExpr, Statement, Subscript, TableAlias, TableAliasColumnDef, TableFactor, Value, Visitor,
    VisitorMut,
};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion_pg_catalog::sql::rules::{RewriteArrayAnyAllOperation, RewritePgCatalogOperator, SqlStatementRewriteRule};
use quire_types::SqlType;
use quire_walk::{Visit, VisitMut, visit_expressions};

use crate::postgres::relations;
use crate::syntax::ast::{call, number};
use crate::syntax::casts::cast_to;
use crate::syntax::dialect::PgDialect;
use crate::syntax::expressions::case;
use crate::syntax::identifiers::{fold, split};

/// Rewrites a query of the system catalogs; other statements stay as they are.
pub(crate) fn rewrite(statement: Statement) -> Statement {
    let mut statement = match statement {
        Statement::Query(_) => statement,
        // pg_dump asks for the constraints of each domain so.
        Statement::Prepare { name, data_types, statement } => {
            return Statement::Prepare { name, data_types, statement: Box::new(rewrite(*statement)) };
        }
        _ => return statement,
    };
    let mut relations = Relations(HashMap::new());
    let _: ControlFlow<()> = Visit::visit(&statement, &mut relations);
    let _: ControlFlow<()> = VisitMut::visit(&mut statement, &mut Catalogs { relations: relations.0, selects: vec![] });
    let rules: [&dyn SqlStatementRewriteRule; 2] = [&RewriteArrayAnyAllOperation, &RewritePgCatalogOperator];
    rules.into_iter().fold(statement, |statement, rule| rule.rewrite(statement))
}

/// Whether a text names a system catalog.
pub(crate) fn mentions_system_catalog(sql: &str) -> bool {
    let lower = sql.to_ascii_lowercase();
    ["pg_catalog.", "information_schema.", "from pg_", "join pg_"].iter().any(|word| lower.contains(word))
}

const TABLE_OID: &str = "tableoid";
const WRITTEN_BY: &str = "xmin";
/// Functions that give the age of a transaction id.
const AGES: [&str; 2] = ["age", "mxid_age"];
/// The function that gives `xmin` of the catalogs' rows.
pub(crate) const CATALOG_VERSION: &str = "quire_catalog_xmin";

/// What a system column of the catalog with an oid is.
fn system_column(column: &Ident, catalog: i64) -> Option<Expr> {
    let has_own = || relations::all().iter().any(|own| own.oid == catalog && own.columns.iter().any(|column| column.name == WRITTEN_BY));
    match fold(column).as_str() {
        TABLE_OID => Some(number(catalog)),
        WRITTEN_BY if !has_own() => Some(call(CATALOG_VERSION, vec![])),
        _ => None,
    }
}

/// System relations of a statement by their aliases: the values of `tableoid`.
struct Relations(HashMap<String, i64>);

impl Visitor for Relations {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, alias, args: None, .. } = factor
            && let Ok((schema, relation)) = split(name)
            && schema.is_none_or(|s| s == "pg_catalog")
            && let Some(oid) = crate::postgres::oids::system_class_oid(&relation)
        {
            let known_as = alias.as_ref().map_or(relation, |alias| fold(&alias.name));
            self.0.insert(known_as, oid);
        }
        ControlFlow::Continue(())
    }
}

struct Catalogs {
    relations: HashMap<String, i64>,
    /// Of each SELECT under way, the system relation that its FROM begins with.
    selects: Vec<Option<i64>>,
}

impl Catalogs {
    /// Whether an expression is a column of type `xid` in one of the statement's system relations.
    fn is_transaction_id(&self, expr: &Expr) -> bool {
        let (qualifier, name) = match expr {
            Expr::Identifier(column) => (None, fold(column)),
            Expr::CompoundIdentifier(parts) if let [.., relation, column] = parts.as_slice() => (Some(fold(relation)), fold(column)),
            _ => return false,
        };
        let named = self.relations.iter().filter(|(alias, _)| qualifier.as_ref().is_none_or(|qualifier| qualifier == *alias));
        let found = named.filter_map(|(_, oid)| relations::all().iter().find(|relation| relation.oid == *oid));
        found.flat_map(|relation| &relation.columns).any(|column| column.ty == "xid" && column.name == name)
    }
}

/// `age(relfrozenxid)`, by which monitors ask how near transaction ids are to wrapping around. They never wrap here, so every age is 0.
fn age_of_transaction(id: Expr) -> Expr {
    case([(Expr::IsNotNull(Box::new(id)), cast_to(number(0), SqlType::Int4))], None)
}

impl VisitorMut for Catalogs {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        without_rows(&mut query.body);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let first = select.from.first().and_then(|from| match &from.relation {
            TableFactor::Table { name, alias, args: None, .. } => {
                let known_as = alias.as_ref().map_or_else(|| last(name), |alias| Some(fold(&alias.name)));
                self.relations.get(&known_as?).copied()
            }
            _ => None,
        });
        self.selects.push(first);
        // A number takes the column's place, not its name's.
        for item in &mut select.projection {
            let SelectItem::UnnamedExpr(expr) = &*item else { continue };
            let column = match expr {
                Expr::Identifier(column) => Some(column),
                Expr::CompoundIdentifier(parts) => parts.last(),
                Expr::Function(function) => function.name.0.last().and_then(|part| part.as_ident()),
                _ => None,
            };
            if let Some(name) = column.map(fold).filter(|name| [TABLE_OID, WRITTEN_BY].iter().chain(&AGES).any(|replaced| name == replaced))
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::new(name) };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.selects.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let Some(table) = function_as_table(factor) {
            *factor = table;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundFieldAccess { root, access_chain } = expr
            && let Some(fields) = field_of_pairs(root, access_chain)
        {
            *expr = fields;
        } else if let Some(letter) = letter_of_name(expr) {
            *expr = letter;
        } else if let Some(names) = names_of_roles(expr) {
            *expr = names;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::CompoundIdentifier(parts) => {
                if let [.., relation, column] = parts.as_slice()
                    && let Some(value) = self.relations.get(&fold(relation)).and_then(|oid| system_column(column, *oid))
                {
                    *expr = value;
                }
            }
            Expr::Identifier(column) => {
                if let Some(value) = self.selects.last().and_then(|oid| system_column(column, (*oid)?)) {
                    *expr = value;
                }
            }
            Expr::Function(function) => {
                let Some(name) = function.name.0.last().and_then(|p| p.as_ident()).map(fold) else { return ControlFlow::Continue(()) };
                let Some(mut args) = arguments(&function.args) else { return ControlFlow::Continue(()) };
                if args.is_empty() {
                    return ControlFlow::Continue(());
                }
                if AGES.contains(&name.as_str()) && matches!(args.as_slice(), [column] if self.is_transaction_id(column)) {
                    *expr = age_of_transaction(args.remove(0));
                    return ControlFlow::Continue(());
                }
                let items = match name.as_str() {
                    "_pg_expandarray" => call("quire_expanded", vec![args.remove(0)]),
                    "pg_partition_ancestors" => call("quire_partition_ancestors", vec![args.remove(0)]),
                    _ => return ControlFlow::Continue(()),
                };
                *expr = call("unnest", vec![items]);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn arguments(args: &FunctionArguments) -> Option<Vec<Expr>> {
    let FunctionArguments::List(list) = args else { return None };
    expressions(&list.args)
}

fn expressions(args: &[FunctionArg]) -> Option<Vec<Expr>> {
    let expr = |arg: &FunctionArg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
        _ => None,
    };
    args.iter().map(expr).collect()
}

/// `(_pg_expandarray(x)).n` and `.x`: the numbers and the items of `x`, without pairs. Of a column, `(keys).x`, its field.
fn field_of_pairs(root: &Expr, chain: &[AccessExpr]) -> Option<Expr> {
    let [AccessExpr::Dot(Expr::Identifier(field))] = chain else { return None };
    let Expr::Nested(inner) = root else { return None };
    let Expr::Function(function) = inner.as_ref() else { return None };
    if fold(function.name.0.last()?.as_ident()?) != "_pg_expandarray" {
        return None;
    }
    let array = arguments(&function.args)?.into_iter().next()?;
    match fold(field).as_str() {
        "n" => Some(call("unnest", vec![call("quire_ordinals", vec![array])])),
        "x" => Some(call("unnest", vec![array])),
        _ => None,
    }
}

/// Functions with several columns. Of each column: its name, the function that gives it as a list, and a cast.
const SIDE_BY_SIDE: [(&str, &[(&str, &str, &str)]); 3] = [
    ("pg_options_to_table", &[("option_name", "quire_option_name", ""), ("option_value", "quire_option_value", "")]),
    (
        "aclexplode",
        &[
            ("grantor", "quire_acl_grantor", "::oid"),
            ("grantee", "quire_acl_grantee", "::oid"),
            ("privilege_type", "quire_acl_privilege_type", ""),
            ("is_grantable", "quire_acl_is_grantable", ""),
        ],
    ),
    (
        "pg_partition_tree",
        &[
            ("relid", "quire_partition_tables", "::regclass"),
            ("parentrelid", "quire_partition_parents", "::regclass"),
            ("isleaf", "quire_partition_leaves", ""),
            ("level", "quire_partition_levels", ""),
        ],
    ),
];

/// A function in FROM as a table that the planner knows.
fn function_as_table(factor: &TableFactor) -> Option<TableFactor> {
    let (name, args, alias, numbered) = match factor {
        TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } => {
            (last(name)?, expressions(&args.args)?, alias, *with_ordinality)
        }
        TableFactor::Function { name, args, alias, with_ordinality, .. } => (last(name)?, expressions(args)?, alias, *with_ordinality),
        TableFactor::UNNEST { array_exprs, alias, with_ordinality, .. } => {
            ("unnest".to_string(), array_exprs.clone(), alias, *with_ordinality)
        }
        _ => return None,
    };
    let known_as = alias.as_ref().map_or(name.clone(), |alias| fold(&alias.name));
    let given: Vec<String> = alias.iter().flat_map(|a| &a.columns).map(|column| fold(&column.name)).collect();
    let array = args.first()?;
    let named = |position: usize, default: &str| given.get(position).cloned().unwrap_or_else(|| default.to_string());
    if let Some((_, columns)) = SIDE_BY_SIDE.iter().find(|(function, _)| *function == name) {
        return side_by_side(columns, array, numbered, &known_as, &named);
    }
    let is_constant = |expr: &Expr| matches!(expr, Expr::Value(_) | Expr::UnaryOp { .. });
    match (name.as_str(), numbered) {
        // The planner's own takes constants only.
        ("generate_series", false) if !args.iter().all(is_constant) => {
            Some(unnested(call("quire_rows_of_generate_series", args.clone()), &known_as, given.first()))
        }
        ("unnest", false) if args.len() == 1 => Some(unnested(array.clone(), &known_as, given.first())),
        ("pg_partition_ancestors", false) => {
            Some(unnested(call("quire_partition_ancestors", vec![array.clone()]), &known_as, Some(&named(0, "relid"))))
        }
        ("pg_partition_ancestors", true) => {
            let tables = call("quire_partition_ancestors", vec![array.clone()]);
            numbered_items(&[(&tables, named(0, "relid"))], &known_as, &named(1, "ordinality"))
        }
        ("unnest", true) => {
            let items: Vec<_> = args.iter().enumerate().map(|(i, array)| (array, named(i, &known_as))).collect();
            numbered_items(&items, &known_as, &named(items.len(), "ordinality"))
        }
        ("_pg_expandarray", false) => numbered_items(&[(array, named(0, "x"))], &known_as, &named(1, "n")),
        _ => None,
    }
}

/// `typname[0]`: a `name` is an array of letters, and the first is number 0.
fn letter_of_name(expr: &Expr) -> Option<Expr> {
    let Expr::CompoundFieldAccess { root, access_chain } = expr else { return None };
    let [AccessExpr::Subscript(Subscript::Index { index: Expr::Value(index) })] = access_chain.as_slice() else { return None };
    let column = match root.as_ref() {
        Expr::Identifier(column) => column,
        Expr::CompoundIdentifier(parts) => parts.last()?,
        _ => return None,
    };
    let Value::Number(digits, _) = &index.value else { return None };
    let is_name = |column: &str| relations::all().iter().flat_map(|relation| &relation.columns).any(|c| c.name == column && c.ty == "name");
    let at = digits.parse::<i64>().ok().filter(|_| is_name(&fold(column)))?;
    Some(call("substr", vec![root.as_ref().clone(), number(at + 1), number(1)]))
}

/// `array(SELECT rolname FROM pg_roles WHERE oid = ANY (pol.polroles) ORDER BY 1)`, by which psql and pg_dump ask whom a policy is for.
fn names_of_roles(expr: &Expr) -> Option<Expr> {
    let Expr::Function(Function { name, args: FunctionArguments::Subquery(query), .. }) = expr else { return None };
    let SetExpr::Select(select) = query.body.as_ref() else { return None };
    let ([from], [SelectItem::UnnamedExpr(shown)]) = (select.from.as_slice(), select.projection.as_slice()) else { return None };
    let TableFactor::Table { name: of, .. } = &from.relation else { return None };
    let Some(Expr::AnyOp { left, right, .. }) = &select.selection else { return None };
    let is_names = last(name)? == "array" && last(of)? == "pg_roles" && from.joins.is_empty();
    let shown = shown.to_string();
    let function = match shown.rsplit('.').next()? {
        "rolname" => "quire_role_names",
        "quote_ident(rolname)" => "quire_quoted_role_names",
        _ => return None,
    };
    let roles = if let Expr::Nested(inner) = right.as_ref() { inner } else { right };
    (is_names && left.to_string() == "oid").then(|| call(function, vec![roles.as_ref().clone()]))
}

fn last(name: &ObjectName) -> Option<String> {
    name.0.last()?.as_ident().map(fold)
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Arrays side by side, their items numbered as those of the first.
fn numbered_items(arrays: &[(&Expr, String)], alias: &str, ordinal: &str) -> Option<TableFactor> {
    let (first, _) = arrays.first()?;
    let items = arrays.iter().map(|(array, name)| format!("unnest({array}) AS {}", quoted(name)));
    let items = items.chain([format!("unnest(quire_ordinals({first})) AS {}", quoted(ordinal))]);
    derived(&format!("SELECT {}", items.collect::<Vec<_>>().join(", ")), alias, true)
}

/// The columns of such a function of an argument.
fn side_by_side(
    columns: &[(&str, &str, &str)],
    of: &Expr,
    numbered: bool,
    alias: &str,
    named: &dyn Fn(usize, &str) -> String,
) -> Option<TableFactor> {
    let mut lists: Vec<_> = columns.iter().map(|(column, function, cast)| (*column, format!("{function}({of})"), *cast)).collect();
    if numbered {
        lists.push(("ordinality", format!("quire_ordinals({})", lists.first()?.1), ""));
    }
    let items = lists.iter().enumerate().map(|(at, (column, _, cast))| format!("{column}{cast} AS {}", quoted(&named(at, column))));
    let unnested = lists.iter().map(|(column, list, _)| format!("unnest({list}) AS {column}"));
    let (unnested, items) = (unnested.collect::<Vec<_>>().join(", "), items.collect::<Vec<_>>().join(", "));
    derived(&format!("SELECT {items} FROM (SELECT {unnested}) AS parts"), alias, true)
}

fn derived(sql: &str, alias: &str, lateral: bool) -> Option<TableFactor> {
    let query = Parser::new(&PgDialect).try_with_sql(sql).and_then(|mut p| p.parse_query()).ok()?;
    let alias = TableAlias { explicit: true, name: Ident::with_quote('"', alias), columns: vec![], at: None };
    Some(TableFactor::Derived { lateral, subquery: query, alias: Some(alias), sample: None })
}

fn unnested(array: Expr, alias: &str, column: Option<&String>) -> TableFactor {
    // The function's only column is known by the alias.
    let name = Ident::with_quote('"', column.map_or(alias, String::as_str));
    let alias = TableAlias {
        explicit: true,
        name: Ident::with_quote('"', alias),
        columns: vec![TableAliasColumnDef { name, data_type: None }],
        at: None,
    };
    TableFactor::UNNEST {
        alias: Some(alias),
        array_exprs: vec![array],
        with_offset: false,
        with_offset_alias: None,
        with_ordinality: false,
    }
}

/// Catalogs of things that do not exist here: they have no rows, and a query that joins one has none.
const EMPTY: &[&str] = &["pg_statistic_ext", "pg_publication", "pg_publication_rel", "pg_publication_namespace"];

/// Queries of those use what the planner lacks (`array(…)` over them, `= any` of their arrays), and need not be planned to be answered.
fn without_rows(body: &mut SetExpr) {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            without_rows(left);
            without_rows(right);
        }
        SetExpr::Select(select) if reads_nothing(select) && !has_parameter(select) => {
            let null = || Expr::Value(Value::Null.into());
            for (i, item) in select.projection.iter_mut().enumerate() {
                let alias = match item {
                    SelectItem::ExprWithAlias { alias, .. } => alias.clone(),
                    SelectItem::UnnamedExpr(expr) => crate::syntax::column_names::result_name(expr, i),
                    _ => continue,
                };
                let expr =
                    Expr::Cast { kind: CastKind::Cast, expr: Box::new(null()), data_type: DataType::Text, array: false, format: None };
                *item = SelectItem::ExprWithAlias { expr, alias };
            }
            select.from.clear();
            select.selection = Some(Expr::Value(Value::Boolean(false).into()));
        }
        _ => {}
    }
}

/// A parameter must stay in its statement: the client binds a value to it.
fn has_parameter(select: &Select) -> bool {
    let is_parameter = |expr: &Expr| matches!(expr, Expr::Value(value) if matches!(value.value, Value::Placeholder(_)));
    visit_expressions(select, |expr| if is_parameter(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

fn reads_nothing(select: &Select) -> bool {
    let is_empty = |factor: &TableFactor| match factor {
        TableFactor::Table { name, args: None, .. } => {
            name.0.last().and_then(|p| p.as_ident()).is_some_and(|i| EMPTY.contains(&i.value.to_lowercase().as_str()))
        }
        _ => false,
    };
    let joined = select.from.iter().any(|from| {
        let inner = |j: &JoinOperator| matches!(j, JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_));
        let all_inner = from.joins.iter().all(|j| inner(&j.join_operator));
        is_empty(&from.relation) && (from.joins.is_empty() || all_inner) || all_inner && from.joins.iter().any(|j| is_empty(&j.relation))
    });
    let ungrouped = matches!(&select.group_by, GroupByExpr::Expressions(e, _) if e.is_empty()) && select.having.is_none();
    // An aggregate makes a row of nothing.
    let plain = select.projection.iter().all(|item| {
        let text = item.to_string().to_lowercase();
        let outside = text.split("(select").next().unwrap_or_default();
        matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. })
            && !["count(", "sum(", "min(", "max(", "avg(", "_agg(", "bool_and(", "bool_or(", "every("].iter().any(|a| outside.contains(a))
    });
    joined && ungrouped && plain
}
