//! Prints FROM clauses, and chooses unique names for their relations and columns.

use std::collections::HashSet;

use quire_syntax::marks;
use quire_types::json::sql_json::JsonFunction;
use quire_types::{SchemaId, TableId, ViewRead};

use super::{Printer, Referent, Style, looks_like_call, when};
use crate::SqlError;
use crate::tree::{Expr, ExprKind, FromItem, HiddenColumn, Id, Join, JoinKind, Relation, Select, Source, TableFunction};

/// The maximum length of an identifier in bytes, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// A column name from a USING list, and the join comparison whose columns must print with that name.
type Shared<'a> = (&'a String, &'a Expr);

impl<'a> Printer<'a> {
    /// Assigns printed names to the relations of a FROM item. `is_optional` is true on the nullable side of an outer join.
    #[recursive::recursive]
    pub(super) fn declare(&mut self, item: &'a FromItem, shared: &[Shared<'a>], is_optional: bool) {
        let join = match item {
            FromItem::Relation(relation) => {
                self.declare_relation(relation, shared);
                return self.declare_legacy(relation, is_optional);
            }
            FromItem::Join(join) => join,
        };
        let comparisons = join.condition.as_ref().map_or(&[][..], Expr::conjuncts);
        let shared: Vec<Shared<'a>> = join.using.iter().map(|(name, _)| name).zip(comparisons).chain(shared.iter().copied()).collect();
        self.declare(&join.left, &shared, is_optional || matches!(join.kind, JoinKind::Right | JoinKind::Full));
        self.declare(&join.right, &shared, is_optional || matches!(join.kind, JoinKind::Left | JoinKind::Full | JoinKind::AsOf));
    }

    pub(super) fn declare_relation(&mut self, relation: &'a Relation, shared: &[Shared<'a>]) {
        let object = object_of(&relation.source);
        let is_former = |id: TableId| self.former.iter().any(|read| read.id == id && read.name == relation.name);
        let name = object.filter(|(id, ..)| is_former(*id)).map_or(relation.name.as_str(), |(.., name)| name);
        let name = unique(name, &mut self.taken);
        let (printed, mut taken) = (self.name(&name), shared.iter().map(|(name, _)| (*name).clone()).collect());
        let mut columns = vec![];
        for column in &relation.columns {
            let compared = shared.iter().find(|(_, comparison)| comparison.any(&mut |expr| expr.as_column() == Some(column.id)));
            let own = compared.map_or_else(|| unique(&column.name, &mut taken), |(name, _)| (*name).clone());
            self.referents.insert(column.id, Referent::Column(printed.clone(), self.name(&own)));
            columns.push(own);
        }
        for hidden in HiddenColumn::ALL {
            let referent =
                hidden.name().map_or_else(|| Referent::Row(printed.clone()), |name| Referent::Column(printed.clone(), self.name(name)));
            self.referents.insert(hidden.id(relation.id), referent);
        }
        self.relations.insert(relation.id, (name, columns));
        let columns = match &relation.source {
            Source::Table(table) => table.def.columns.iter().map(|column| (column.id, column.name.clone())).collect(),
            Source::View(..) => vec![],
            _ => return,
        };
        if let Some((id, schema, name)) = object.filter(|(id, ..)| self.reads.iter().all(|read| read.id != *id)) {
            self.reads.push(ViewRead { id, schema: self.schema_name(schema).into(), name: name.into(), columns });
        }
    }

    /// Returns the computed USING columns of a join that is the whole FROM clause. They can be printed by their bare names, unless a result
    /// column has the same name.
    pub(super) fn merged_columns(&self, select: &'a Select, names: &[&str]) -> Vec<&'a (String, Expr)> {
        let ([FromItem::Join(join)], false) = (select.from.as_slice(), self.style == Style::Legacy) else { return vec![] };
        let is_free = |(name, value): &&'a (String, Expr)| {
            value.as_column().is_none()
                && names.iter().zip(&select.targets).all(|(own, target)| own != name || self.visible(target) == self.visible(value))
        };
        join.using.iter().filter(is_free).collect()
    }

    pub(super) fn sources(&mut self, word: &str, items: &'a [FromItem]) -> String {
        let mut text = String::new();
        for item in items {
            let item = self.source(item);
            if text.is_empty() {
                text = self.keyword(word, 2);
            } else {
                text += ", ";
                text += &self.wrapped(&text, &item, false);
            }
            text += &item;
        }
        text
    }

    #[recursive::recursive]
    fn source(&mut self, item: &'a FromItem) -> String {
        match item {
            FromItem::Relation(relation) => self.relation(relation),
            FromItem::Join(join) => self.join(join),
        }
    }

    fn join(&mut self, join: &'a Join) -> String {
        let is_cross = join.kind == JoinKind::Inner && join.condition.is_none();
        let word = match join.kind {
            JoinKind::Inner if is_cross => "CROSS JOIN",
            JoinKind::Inner => "JOIN",
            JoinKind::Left => "LEFT JOIN",
            JoinKind::Right => "RIGHT JOIN",
            JoinKind::Full => "FULL JOIN",
            JoinKind::AsOf => "ASOF JOIN",
        };
        let (left, right) = (self.source(&join.left), self.source(&join.right));
        let right = if self.style != Style::Plain && matches!(join.right, FromItem::Join(_)) { format!("({right})") } else { right };
        let condition = match &join.condition {
            None => when(!is_cross, " ON TRUE").to_string(),
            Some(condition) if join.kind == JoinKind::AsOf => self.as_of_conditions(join, condition),
            Some(condition) if join.using.is_empty() || self.style == Style::Legacy => {
                let text = self.without_implicit_casts(condition);
                format!(" ON {}", self.enclosed(text))
            }
            Some(_) => format!(" USING ({})", self.list(&join.using, ", ", |printer, (name, _)| printer.name(name))),
        };
        self.enclosed(format!("{left}{}{right}{condition}", self.keyword(word, 4)))
    }

    fn as_of_conditions(&mut self, join: &'a Join, condition: &'a Expr) -> String {
        let (closeness, equalities) = condition.conjuncts().split_last().expect("an ASOF join has a comparison");
        let closeness = format!(" MATCH_CONDITION ({})", self.without_implicit_casts(closeness));
        if equalities.is_empty() {
            closeness
        } else if join.using.is_empty() || self.style == Style::Legacy {
            format!("{closeness} ON {}", self.list(equalities, " AND ", |printer, equality| printer.without_implicit_casts(equality)))
        } else {
            format!("{closeness} USING ({})", self.list(&join.using, ", ", |printer, (name, _)| printer.name(name)))
        }
    }

    fn relation(&mut self, relation: &'a Relation) -> String {
        let (name, columns) = self.relations[&relation.id].clone();
        let lateral = when(relation.is_lateral, "LATERAL ");
        let alias = format!(" {}{}", when(self.is_stored(), "AS "), self.name(&name));
        let (source, own_name, own_columns) = match &relation.source {
            Source::Functions { functions, with_ordinality } => {
                return format!("{lateral}{}", self.functions(functions, *with_ordinality, &alias, &columns));
            }
            Source::Files(files) => return self.files(files, &alias, &columns),
            Source::Subquery(query) => (
                format!("{lateral}({})", self.query(query, &[], true)),
                None,
                query.columns.iter().map(|column| column.name.clone()).collect(),
            ),
            named => self.named_source(named),
        };
        let text = match own_columns == columns {
            true => source + when(own_name != Some(name.as_str()) || self.is_stored(), &alias),
            false => format!("{source}{alias}({})", self.names(&columns)),
        };
        let Source::Table(table) = &relation.source else { return text };
        let Some(sample) = &table.sample else { return text };
        if self.style == Style::Legacy {
            return self.legacy_sample(&text, relation, sample) + &alias;
        }
        let seed = self.list(&sample.seed, "", |printer, seed| format!(" REPEATABLE ({})", printer.without_implicit_casts(seed)));
        format!("{text} TABLESAMPLE {} ({}){seed}", sample.method, self.without_implicit_casts(&sample.percent))
    }

    /// Returns the SQL that refers to a table, view or WITH query, its unqualified name, and the names of its columns.
    pub(super) fn named_source(&mut self, source: &'a Source) -> (String, Option<&'a str>, Vec<String>) {
        let columns = match source {
            Source::Table(table) => table.def.columns.iter().map(|column| column.name.clone()).collect(),
            Source::View(view, _) => view.columns.iter().map(|(name, _)| name.clone()).collect(),
            Source::Sequence(_) => ["last_value", "log_cnt", "is_called"].map(String::from).to_vec(),
            Source::System(schema, name) => {
                let columns = self.env.external_relation(Some(schema), name).into_iter().flat_map(|relation| relation.columns);
                let is_found = *schema == "pg_catalog" || self.env.search_path().iter().any(|searched| searched == schema);
                return (self.qualified(schema, name, is_found), Some(name), columns.map(|(name, _)| name).collect());
            }
            Source::Cte(id) if let Some((_, name, columns)) = self.ctes.iter().find(|(own, ..)| own == id) => {
                return (self.name(name), Some(name), columns.clone());
            }
            _ => vec![],
        };
        let Some((_, schema, name)) = object_of(source) else {
            return (self.fail(SqlError::unsupported("a definition that reads the rows of a running statement")), None, columns);
        };
        let first = self.searched_schemas().into_iter().find(|searched| self.catalog.has_relation(*searched, name));
        let is_found = first == Some(schema) && self.env.external_relation(Some("pg_catalog"), name).is_none();
        let text = self.qualified(self.schema_name(schema), name, is_found);
        let text = match source {
            Source::Table(table) if table.only && self.style == Style::Legacy => marks::print_only(&text),
            Source::Table(table) if table.only => format!("ONLY {text}"),
            _ => text,
        };
        (text, Some(name), columns)
    }

    fn qualified(&self, schema: &str, name: &str, is_found: bool) -> String {
        let is_bare = is_found && !self.is_stored() && self.ctes.iter().all(|(_, cte, _)| *cte != name);
        if is_bare { self.name(name) } else { format!("{}.{}", self.name(schema), self.name(name)) }
    }

    fn functions(&mut self, functions: &'a [TableFunction], with_ordinality: bool, alias: &str, columns: &[String]) -> String {
        let ending = format!("{}{alias}({})", when(with_ordinality, " WITH ORDINALITY"), self.names(columns));
        let unnested = |function: &'a TableFunction| match &function.expr.kind {
            ExprKind::Call(call) if call.function.name() == "unnest" && !function.has_definition_list => call.args.first(),
            _ => None,
        };
        let is_json_table = |function: &TableFunction| matches!(&function.expr.kind, ExprKind::Call(call) if call.form.has_keywords && call.function.name() == JsonFunction::Table.internal_name());
        match functions {
            [one] if is_json_table(one) => self.function(one) + &ending,
            [one] if one.has_definition_list && !with_ordinality => format!("{}{alias}{}", self.function(one), self.definition_list(one)),
            [one] if !one.has_definition_list => match self.legacy_function(one, with_ordinality) {
                Some(query) => format!("{query}{alias}({})", self.names(columns)),
                None => self.function(one) + &ending,
            },
            _ if functions.iter().all(|function| unnested(function).is_some()) => {
                format!("UNNEST({}){ending}", self.list(functions.iter().filter_map(unnested), ", ", Self::with_implicit_casts))
            }
            _ => {
                let list = self.list(functions, ", ", |printer, one| {
                    printer.function(one) + when(one.has_definition_list, &format!(" AS {}", printer.definition_list(one)))
                });
                format!("ROWS FROM({list}){ending}")
            }
        }
    }

    fn function(&mut self, function: &'a TableFunction) -> String {
        let text = self.without_implicit_casts(&function.expr);
        if looks_like_call(&function.expr) { text } else { format!("CAST({text} AS {})", self.type_name(function.expr.ty)) }
    }

    fn definition_list(&mut self, function: &TableFunction) -> String {
        let columns = if let ExprKind::Call(call) = &function.expr.kind { call.columns.as_slice() } else { &[] };
        format!("({})", self.list(columns, ", ", |printer, (name, ty)| format!("{} {}", printer.name(name), printer.type_name(*ty))))
    }
}

/// Returns the relations in a FROM list that a locking clause without OF applies to.
#[recursive::recursive]
pub(super) fn lockable(items: &[FromItem]) -> Vec<Id> {
    let of = |item: &FromItem| match item {
        FromItem::Join(join) => [&join.left, &join.right].map(|side| lockable(std::slice::from_ref(side))).concat(),
        FromItem::Relation(relation) if matches!(relation.source, Source::Table(_) | Source::View(..) | Source::Subquery(_)) => {
            vec![relation.id]
        }
        FromItem::Relation(_) => vec![],
    };
    items.iter().flat_map(of).collect()
}

fn object_of(source: &Source) -> Option<(TableId, SchemaId, &str)> {
    match source {
        Source::Table(table) => Some((table.def.id, table.def.schema, &table.def.name)),
        Source::View(view, _) => Some((view.id, view.schema, &view.name)),
        Source::Sequence(sequence) => Some((sequence.id, sequence.schema, &sequence.name)),
        _ => None,
    }
}

/// Returns the first of `name`, `name_1`, `name_2`, … that is not in `taken`, and adds it there.
fn unique(name: &str, taken: &mut HashSet<String>) -> String {
    let (mut free, mut number) = (name.to_string(), 0);
    while !taken.insert(free.clone()) {
        number += 1;
        let suffix = format!("_{number}");
        free = format!("{}{suffix}", &name[..name.floor_char_boundary(NAME_BYTES_MAX - suffix.len())]);
    }
    free
}
