//! Windows and their frames.

use quire_error::sqlstate;
use quire_syntax::errors::AtSpan;
use quire_syntax::identifiers::fold;
use sqlparser::ast::{self, WindowFrameBound, WindowFrameUnits};

use crate::scope::ValueKind;
use crate::tree::{Aggregate, CastContext, Expr, Frame, FrameBound, FrameUnits, Position, SortKey, Window};
use crate::{Binder, Clause, Result, SqlError, Type, builtins};

impl Binder<'_> {
    pub(super) fn window_clause(&mut self, definitions: &[ast::NamedWindowDefinition]) -> Result<()> {
        for ast::NamedWindowDefinition(ident, definition) in definitions {
            if self.named_window(ident).is_ok() {
                return Err(
                    SqlError::new(sqlstate::WINDOWING_ERROR, format!("window \"{}\" is already defined", fold(ident))).at_span(ident.span)
                );
            }
            let window = match definition {
                ast::NamedWindowExpr::WindowSpec(spec) => self.window_definition(spec)?,
                ast::NamedWindowExpr::NamedWindow(other) => self.scope.level().windows[self.named_window(other)?].clone(),
            };
            self.scope.level_mut().windows.push(Window { name: Some(fold(ident)), ..window });
        }
        Ok(())
    }

    /// Registers a window function call with its window, and returns a column reference to its result.
    pub fn add_window_call(&mut self, call: Aggregate, over: &ast::WindowType, at: Position) -> Result<Expr> {
        let (depth, ty) = (self.scope.depth(), call.ty);
        if let Some(nested) = call.inputs().find_map(|input| self.find_value(input, ValueKind::WindowCall, depth)) {
            return Err(nested.error(sqlstate::WINDOWING_ERROR, "window function calls cannot be nested"));
        }
        self.clause().check_window(at)?;
        let place = match over {
            ast::WindowType::NamedWindow(name) => self.named_window(name)?,
            ast::WindowType::WindowSpec(spec) => {
                let window = self.window_definition(spec).map_err(|error| at.locate(error))?;
                let windows = &mut self.scope.level_mut().windows;
                windows.iter().position(|known| known.has_same_rows(&window)).unwrap_or_else(|| {
                    windows.push(window);
                    windows.len() - 1
                })
            }
        };
        let id = call.find_among(&self.scope.level().windows[place].calls, self.clause()).unwrap_or_else(|| {
            let id = self.scope.add_value(ValueKind::WindowCall, depth);
            self.scope.level_mut().windows[place].calls.push((id, call));
            id
        });
        Ok(Expr::column(id, ty).at(at))
    }

    fn named_window(&self, ident: &ast::Ident) -> Result<usize> {
        let name = fold(ident);
        let place = self.scope.level().windows.iter().position(|window| window.name.as_ref() == Some(&name));
        place.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("window \"{name}\" does not exist")).at_span(ident.span))
    }

    fn window_definition(&mut self, spec: &ast::WindowSpec) -> Result<Window> {
        let mut window = Window { name: None, partition: vec![], order: vec![], frame: None, calls: vec![] };
        if let Some(name) = &spec.window_name {
            let base = &self.scope.level().windows[self.named_window(name)?];
            check_refinement(spec, base, &fold(name)).map_err(|error| error.at_span(name.span))?;
            (window.partition, window.order) = (base.partition.clone(), base.order.clone());
        }
        let outer = self.set_clause(Clause::WindowDefinition);
        for key in &spec.order_by {
            let key = self.sort_key(key)?;
            if !window.order.iter().any(|earlier| earlier.key.is_same(&key.key)) {
                window.order.push(key);
            }
        }
        for key in &spec.partition_by {
            let key = self.expr(key).and_then(|key| self.resolve_unknown(key))?;
            self.require_equality(&key)?;
            if !window.partition.iter().any(|earlier| earlier.is_same(&key)) {
                window.partition.push(key);
            }
        }
        self.set_clause(outer);
        window.frame = spec.window_frame.as_ref().map(|frame| self.window_frame(frame, &window.order)).transpose()?;
        Ok(window)
    }

    fn window_frame(&mut self, written: &ast::WindowFrame, order: &[SortKey<Expr>]) -> Result<Frame> {
        if let Some(fault) = frame_fault(written, order.len()) {
            return Err(SqlError::new(sqlstate::WINDOWING_ERROR, fault));
        }
        let units = match written.units {
            WindowFrameUnits::Rows => FrameUnits::Rows,
            WindowFrameUnits::Range => FrameUnits::Range,
            WindowFrameUnits::Groups => FrameUnits::Groups,
        };
        let mut distance = |distance: &ast::Expr| {
            let distance = match distance {
                // Earlier releases have stored every quoted distance as an interval.
                ast::Expr::Interval(ast::Interval { value, leading_field: None, .. }) if self.options.is_stored => value.as_ref(),
                other => other,
            };
            let distance = self.expr_in(distance, Clause::WindowFrame)?;
            let ty = if units == FrameUnits::Range { self.distance_type(&distance, order[0].key.ty)? } else { Type::INT8 };
            self.row_independent(distance, ty, &written.units.to_string())
        };
        let mut bound = |bound: Option<&WindowFrameBound>| match bound {
            None | Some(WindowFrameBound::CurrentRow) => Ok(FrameBound::CurrentRow),
            Some(WindowFrameBound::Preceding(rows)) => rows.as_deref().map(&mut distance).transpose().map(FrameBound::Preceding),
            Some(WindowFrameBound::Following(rows)) => rows.as_deref().map(&mut distance).transpose().map(FrameBound::Following),
        };
        Ok(Frame { units, start: bound(Some(&written.start_bound))?, end: bound(written.end_bound.as_ref())? })
    }

    /// Returns the type of the offset in a RANGE frame, as `in_range` takes it for the sort key's type.
    fn distance_type(&self, distance: &Expr, key: Type) -> Result<Type> {
        let key = key.base(self.catalog).plain();
        let overloads = builtins::functions_named("in_range").iter().filter(|function| function.arguments[0] == key);
        let mut types: Vec<Type> = overloads.map(|function| function.arguments[2]).collect();
        let unsupported = format!("RANGE with offset PRECEDING/FOLLOWING is not supported for column type {}", self.shown(key));
        if types.is_empty() {
            return Err(distance.at.error(sqlstate::FEATURE_NOT_SUPPORTED, unsupported));
        }
        types.retain(|ty| self.can_coerce(distance.ty, *ty, CastContext::Implicit));
        let preferred = if distance.ty == Type::UNKNOWN { key } else { distance.ty };
        types.iter().find(|ty| ty.is(preferred)).or(types.last()).copied().ok_or_else(|| {
            let message = format!("{unsupported} and offset type {}", self.shown(distance.ty));
            distance.at.error(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Cast the offset value to an appropriate type.")
        })
    }
}

/// Checks that a window definition adds only the clauses that the named window it builds on leaves open.
fn check_refinement(spec: &ast::WindowSpec, base: &Window, name: &str) -> Result<()> {
    let message = if !spec.partition_by.is_empty() {
        format!("cannot override PARTITION BY clause of window \"{name}\"")
    } else if !spec.order_by.is_empty() && !base.order.is_empty() {
        format!("cannot override ORDER BY clause of window \"{name}\"")
    } else if base.frame.is_some() {
        format!("cannot copy window \"{name}\" because it has a frame clause")
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::WINDOWING_ERROR, message))
}

/// Returns the error message if a window frame is invalid for this number of sort keys, regardless of its offsets.
fn frame_fault(frame: &ast::WindowFrame, keys: usize) -> Option<&'static str> {
    use WindowFrameBound::{CurrentRow, Following, Preceding};
    let mut bounds = std::iter::once(&frame.start_bound).chain(&frame.end_bound);
    let has_distance = bounds.any(|bound| matches!(bound, Preceding(Some(_)) | Following(Some(_))));
    Some(match (&frame.start_bound, &frame.end_bound, frame.units) {
        (Following(None), ..) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, Some(Preceding(None)), _) => "frame end cannot be UNBOUNDED PRECEDING",
        (Following(_), None, _) => "frame starting from following row cannot end with current row",
        (CurrentRow, Some(Preceding(_)), _) => "frame starting from current row cannot have preceding rows",
        (Following(_), Some(Preceding(_) | CurrentRow), _) => "frame starting from following row cannot have preceding rows",
        (.., WindowFrameUnits::Range) if has_distance && keys != 1 => {
            "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column"
        }
        (.., WindowFrameUnits::Groups) if keys == 0 => "GROUPS mode requires an ORDER BY clause",
        _ => return None,
    })
}
