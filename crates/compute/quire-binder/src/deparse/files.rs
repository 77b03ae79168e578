//! Prints `read_parquet`, `read_csv` and `read_json` with a column definition list, so that binding the text reads no file.

use super::{Printer, when};
use crate::tree::{Constant, Files};

impl<'a> Printer<'a> {
    /// Prints a call as a FROM item. `alias` begins with a blank, and `names` are the names by which the query knows the columns.
    pub(super) fn files(&mut self, files: &'a Files, alias: &str, names: &[String]) -> String {
        let function = files.format.function_name();
        let may_be_hidden = self.is_stored() || self.catalog.functions.0.values().any(|def| def.name == function);
        let mut call = format!("{}{function}({}", when(may_be_hidden, "pg_catalog."), self.without_implicit_casts(&files.address));
        for (name, value) in &files.options {
            let value = match value {
                Constant::Text(text) => self.literal(text),
                other => (*other == Constant::Boolean(true)).to_string(),
            };
            call += &format!(", {} => {value}", self.name(name));
        }
        let list = self.list(&files.columns, ", ", |printer, (name, ty)| format!("{} {}", printer.name(name), printer.type_name(*ty)));
        if files.columns.iter().map(|(name, _)| name).eq(names) {
            return format!("{call}){alias}({list})");
        }
        // The list has the names by which the columns are found, so other names need a subquery.
        format!("(SELECT * FROM {call}){alias}({list})){alias}({})", self.names(names))
    }
}
