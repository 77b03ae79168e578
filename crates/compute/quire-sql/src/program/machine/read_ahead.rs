//! Tells [quire-table](quire_table::cursor::read_ahead) which tables and keys a program will probably look up, once a cursor has to wait.

use quire_table::cursor::read_ahead::{KEYS_MAX, prepare_table};
use quire_table::permits::Purpose;

use super::scans::view_of;
use super::{Machine, Result};
use crate::base::row_value::RowValue;
use crate::program::code::{Instruction, ScanCode, Slot};
use crate::program::expr::{Frame, RowExpr};

/// The most tables of a program that are read ahead.
const TABLES_MAX: usize = 8;

impl Machine<'_> {
    /// Starts background reads beside the fetch of the scan with this number.
    pub(super) fn read_ahead(&mut self, number: usize) -> Result<()> {
        if !std::mem::replace(&mut self.has_missed, true) {
            self.prepare_tables();
        }
        let scan = self.scans[number].as_ref().expect("the table is open");
        let seeks = scan.cursor.counts().seeks;
        if seeks <= scan.seeks_ahead || !scan.cursor.is_storage_far() {
            return Ok(());
        }
        let keys = self.upcoming_keys(number)?;
        let scan = self.scans[number].as_mut().expect("the table is open");
        scan.seeks_ahead = seeks + keys.len() as u64;
        scan.cursor.look_up_ahead(keys);
        Ok(())
    }

    /// Reads ahead in the tables that the program has not opened yet. A program that routes to partitions opens only a few of its tables.
    fn prepare_tables(&self) {
        if self.scans.iter().all(Option::is_some) || self.program.code.iter().any(|code| matches!(code, Instruction::Route { .. })) {
            return;
        }
        let scope = self.context.cell.get();
        for (code, _) in self.program.scans.iter().zip(&self.scans).filter(|(_, scan)| scan.is_none()).take(TABLES_MAX) {
            let source = &code.source;
            // A missing privilege is the scan's to report, if the program reaches it.
            if let Ok(permit) = self.context.cell.permits.table(&source.access.def, Purpose::Find, &scope.catalog) {
                prepare_table(&source.access, source.path.as_deref(), &code.positions, view_of(&scope, source), permit);
            }
        }
    }

    /// Guesses the next keys of a scan from the next rows of the innermost loop that changes its key: an outer scan or an IN list.
    fn upcoming_keys(&mut self, number: usize) -> Result<Vec<Vec<RowValue>>> {
        let program = self.program;
        let code = &program.scans[number];
        let seek = program.code.iter().position(|instruction| matches!(instruction, Instruction::Seek(scan, _) if *scan == number));
        let before = &program.code[..seek.expect("a scan begins with its seek")];
        let Some(exprs) = key_expressions(code, before) else { return Ok(vec![]) };
        for instruction in before.iter().rev() {
            let (slots, rows) = match instruction {
                Instruction::Step(outer, _) => match &mut self.scans[*outer] {
                    Some(scan) => (&program.scans[*outer].slots, scan.cursor.upcoming_rows()?),
                    None => continue,
                },
                Instruction::Load(buffer, _) => {
                    let rows = self.buffers[*buffer].upcoming_rows().take(KEYS_MAX).map(|row| row.to_vec());
                    (&program.buffers[*buffer], rows.collect::<Vec<_>>())
                }
                _ => continue,
            };
            let keys = self.keys_of(code, &exprs, slots, rows);
            if !keys.is_empty() {
                return Ok(keys);
            }
        }
        Ok(vec![])
    }

    /// Returns the distinct keys, other than the current one, that a scan would seek with each of `rows` in the slots `row_slots`.
    fn keys_of(&self, code: &ScanCode, exprs: &[&RowExpr], row_slots: &[Slot], rows: Vec<Vec<RowValue>>) -> Vec<Vec<RowValue>> {
        let mut slots = self.slots.clone();
        let mut keys: Vec<Vec<RowValue>> = vec![];
        for row in rows {
            for (slot, value) in row_slots.iter().zip(row) {
                slots[*slot] = value;
            }
            let frame = Frame::new(&self.context.cell, &slots, self.inputs.parameters);
            // An error is the program's to report, if no condition rejects the row before.
            let key: Option<Vec<RowValue>> = exprs.iter().map(|expr| expr.evaluate(&frame).ok().filter(|value| !value.is_null())).collect();
            if let Some(key) = key.filter(|key| key[..] != self.slots[code.equal.clone()] && !keys.contains(key)) {
                keys.push(key);
            }
        }
        keys
    }
}

/// Returns the expressions of a scan's key, if the scan searches by equalities alone and these are quick and have no effects.
fn key_expressions<'p>(code: &ScanCode, before: &'p [Instruction]) -> Option<Vec<&'p RowExpr>> {
    if code.equal.is_empty() || code.bounds.iter().any(Option::is_some) || code.pattern.is_some() || !code.terms.is_empty() {
        return None;
    }
    let mut exprs = vec![];
    for slot in code.equal.clone() {
        let expr = before.iter().rev().find_map(|instruction| match instruction {
            Instruction::Evaluate(expr, to) if *to == slot => Some(expr),
            _ => None,
        });
        exprs.push(expr.filter(|expr| expr.is_pure() && expr.is_cheap() && !expr.has_kernel())?);
    }
    Some(exprs)
}
