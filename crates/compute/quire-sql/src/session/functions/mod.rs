//! Runs the user-defined functions that statements call, and the functions of the extension `tablefunc`.

pub(crate) mod calls;
pub(crate) mod sql_bodies;
pub(crate) mod sql_functions;
pub(crate) mod tablefunc;
