//! GROUP BY: its keys, and the sets that ROLLUP, CUBE and GROUPING SETS stand for.

use std::collections::{BTreeSet, HashSet};

use quire_error::sqlstate;
use quire_syntax::calls::{arguments_of, plain_arguments};
use quire_syntax::identifiers::{fold, without_parentheses};
use quire_syntax::marks;
use sqlparser::ast;

use super::aggregates::key_of;
use super::select::{TargetList, check_width};
use crate::expr::start;
use crate::scope::ValueKind;
use crate::tree::{Expr, Grouping, GroupingSet, Id};
use crate::{Binder, Clause, Result, SqlError};

/// The maximum number of elements in a CUBE. This limit and [`SETS_MAX`], the limit on a query's grouping sets, are PostgreSQL's.
const CUBE_ELEMENTS_MAX: usize = 12;
const SETS_MAX: usize = 4096;

/// The state for collecting the keys of a GROUP BY clause while it is bound.
struct Keys<'c, 'a> {
    binder: &'c mut Binder<'a>,
    targets: &'c mut TargetList,
    keys: Vec<(Id, Expr)>,
    grouped_targets: Vec<(usize, Id)>,
}

impl Binder<'_> {
    /// Binds a GROUP BY clause. Also returns the index of each select-list target that is a key, with the key's id.
    pub(super) fn group_by(
        &mut self,
        written: &ast::GroupByExpr,
        targets: &mut TargetList,
    ) -> Result<(Option<Grouping>, Vec<(usize, Id)>)> {
        let mut keys = Keys { binder: self, targets, keys: vec![], grouped_targets: vec![] };
        let (is_distinct, items) = match written {
            ast::GroupByExpr::Expressions(items, _) if items.is_empty() => return Ok((None, vec![])),
            ast::GroupByExpr::Expressions(items, _) => marks::grouping_keys(items),
            ast::GroupByExpr::All(_) => keys.add_plain_targets().map(|()| (false, [].as_slice()))?,
        };
        let mut written_sets = items.iter().map(|item| keys.item(item)).collect::<Result<Vec<_>>>()?;
        if written_sets.iter().all(|set| matches!(set, GroupingSet::Keys(keys) if !keys.is_empty())) {
            written_sets.clear();
        }
        let mut sets = product(&written_sets)?;
        let mut seen = HashSet::new();
        sets.retain(|set| !is_distinct || seen.insert(set.iter().copied().collect::<BTreeSet<_>>()));
        if sets.len() == 1 {
            sets.clear();
        }
        Ok((Some(Grouping { keys: keys.keys, written_sets, is_distinct, sets, ..Grouping::default() }), keys.grouped_targets))
    }
}

impl Keys<'_, '_> {
    fn item(&mut self, item: &ast::Expr) -> Result<GroupingSet> {
        let mut elements = |lists: &[Vec<ast::Expr>]| lists.iter().map(|list| self.list(list)).collect::<Result<_>>();
        Ok(match item {
            ast::Expr::Rollup(lists) => GroupingSet::Rollup(elements(lists)?),
            ast::Expr::Cube(lists) => GroupingSet::Cube(elements(lists)?),
            ast::Expr::GroupingSets(sets) => GroupingSet::Sets(sets.iter().map(|set| self.listed_set(set)).collect::<Result<_>>()?),
            key => GroupingSet::Keys(self.list(std::slice::from_ref(key))?),
        })
    }

    /// Binds one element of GROUPING SETS, where sqlparser parses ROLLUP and CUBE as function calls.
    fn listed_set(&mut self, set: &[ast::Expr]) -> Result<GroupingSet> {
        for (name, kind) in [("rollup", GroupingSet::Rollup as fn(_) -> _), ("cube", GroupingSet::Cube)] {
            if let [call] = set
                && let Some(arguments) = arguments_of(call, name)
            {
                let elements = plain_arguments(arguments)?.into_iter().map(|element| self.list(std::slice::from_ref(element)));
                return Ok(kind(elements.collect::<Result<Vec<_>>>()?));
            }
        }
        self.list(set).map(GroupingSet::Keys)
    }

    /// Binds a list of grouping keys, and returns their ids. Parentheses around several keys form a sublist, not a row.
    #[recursive::recursive]
    fn list(&mut self, keys: &[ast::Expr]) -> Result<Vec<Id>> {
        let mut ids = vec![];
        for key in keys {
            match without_parentheses(key) {
                ast::Expr::Tuple(keys) => ids.extend(self.list(keys)?),
                key => ids.push(self.key(key)?),
            }
        }
        Ok(ids)
    }

    fn key(&mut self, key: &ast::Expr) -> Result<Id> {
        // Unlike in ORDER BY, a column of FROM comes before a result of the same name.
        let is_column = matches!(key, ast::Expr::Identifier(name) if self.binder.scope.level().items_with(&fold(name)).next().is_some());
        if !is_column && let Some(place) = self.binder.named_target(key, self.targets, "GROUP BY")? {
            return self.add_target(place).map_err(|error| start(key).locate(error));
        }
        let value = self.binder.expr_in(key, Clause::GroupBy)?;
        match self.targets.values.iter().position(|target| value.is_same(target)) {
            Some(place) => self.add_target(place),
            None => self.binder.resolve_unknown(value).and_then(|value| self.add(value)),
        }
    }

    fn add_target(&mut self, place: usize) -> Result<Id> {
        self.check_target(place)?;
        self.binder.resolve_target(self.targets, place)?;
        let id = self.add(self.targets.values[place].clone())?;
        self.grouped_targets.push((place, id));
        Ok(id)
    }

    /// Rejects a select-list target as a grouping key if it contains an aggregate or a window function.
    fn check_target(&self, place: usize) -> Result<()> {
        let find = |kind| self.binder.find_value(&self.targets.values[place], kind, self.binder.scope.depth());
        find(ValueKind::Aggregate).map_or(Ok(()), |at| Clause::GroupBy.check_aggregate("aggregate functions", at))?;
        find(ValueKind::WindowCall).map_or(Ok(()), |at| Clause::GroupBy.check_window(at))
    }

    /// Makes each target without an aggregate or window function a grouping key, for GROUP BY ALL, which PostgreSQL 15 lacks.
    fn add_plain_targets(&mut self) -> Result<()> {
        for place in 0..self.targets.columns.len() {
            if self.check_target(place).is_ok() {
                self.add_target(place)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, value: Expr) -> Result<Id> {
        self.binder.require_equality(&value)?;
        check_width(self.keys.len())?;
        Ok(key_of(&self.keys, &value).unwrap_or_else(|| {
            let id = self.binder.new_id();
            self.keys.push((id, value));
            id
        }))
    }
}

/// Returns the grouping sets that a GROUP BY list stands for: the cross product of the sets of its items.
fn product(items: &[GroupingSet]) -> Result<Vec<Vec<Id>>> {
    let mut sets = vec![vec![]];
    for item in items {
        quire_kit::cancel::check()?;
        let factors = sets_of(item)?;
        check_count(sets.len() * factors.len())?;
        sets = sets.iter().flat_map(|set| factors.iter().map(move |factor| union(&[set, factor]))).collect();
    }
    Ok(sets)
}

fn sets_of(item: &GroupingSet) -> Result<Vec<Vec<Id>>> {
    Ok(match item {
        GroupingSet::Keys(keys) => vec![keys.clone()],
        GroupingSet::Rollup(elements) => {
            check_count(elements.len() + 1)?;
            (0..=elements.len()).rev().map(|count| union(&elements[..count].iter().collect::<Vec<_>>())).collect()
        }
        GroupingSet::Cube(elements) if elements.len() > CUBE_ELEMENTS_MAX => {
            return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("CUBE is limited to {CUBE_ELEMENTS_MAX} elements")));
        }
        GroupingSet::Cube(elements) => product(&elements.iter().map(|keys| GroupingSet::Rollup(vec![keys.clone()])).collect::<Vec<_>>())?,
        GroupingSet::Sets(items) => {
            let mut sets = vec![];
            for item in items {
                sets.extend(sets_of(item)?);
                check_count(sets.len())?;
            }
            sets
        }
    })
}

fn union(sets: &[&Vec<Id>]) -> Vec<Id> {
    let mut seen = HashSet::new();
    sets.iter().flat_map(|set| set.iter().copied()).filter(|key| seen.insert(*key)).collect()
}

fn check_count(sets: usize) -> Result<()> {
    if sets > SETS_MAX {
        Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, format!("too many grouping sets present (maximum {SETS_MAX})")))
    } else {
        Ok(())
    }
}
