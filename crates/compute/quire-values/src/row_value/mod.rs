//! Single values of any type, for row programs and PL/pgSQL, which compute without Arrow arrays.

mod value;
pub use value::RowValue;

mod text;
pub use text::Text;

mod columns;
mod keys;
mod rows;
mod shared_cells;

mod output;
pub use output::LazyTimeContext;

#[cfg(test)]
mod tests;
