//! The options of the wrapper `lake`: those of servers, of foreign tables and of their columns. They are checked and turned into
//! definitions here, and listed again for the system catalogs. [`tables`] has the rules for a foreign table's columns.

pub mod tables;

use quire_error::{SqlError, sqlstate};
use quire_types::{ForeignColumn, ForeignSource, LocationInfo, ServerDef};

/// The name of the only foreign-data wrapper.
pub const WRAPPER: &str = "lake";

/// The longest value of an option. No object store or file system has a longer path.
const VALUE_BYTES_MAX: usize = 4096;

/// How the name of an Iceberg table's metadata file ends. Such a path implies the format.
const METADATA_ENDS: [&str; 2] = [".metadata.json", ".metadata.json.gz"];

/// The options of a definition, by name, as the system catalogs show them.
pub type ListedOptions = Vec<(&'static str, String)>;

/// Fails with 42704 unless a wrapper of this name exists.
pub fn check_wrapper(name: &str) -> Result<(), SqlError> {
    if name == WRAPPER {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("foreign-data wrapper \"{name}\" does not exist"))
        .with_hint("The only wrapper is \"lake\", which reads Parquet files and Iceberg tables."))
}

/// Returns the location that a server's options name.
pub fn parse_location(options: &[(String, String)]) -> Result<String, SqlError> {
    let [location] = values(options, ["location"])?;
    location
        .ok_or_else(|| required("option \"location\" is required for a server", "It names a location of the storage nodes' --lake-file."))
}

/// Fails with 42704 unless a location is among those that the operator has named.
pub fn check_location(name: &str, locations: &[LocationInfo]) -> Result<(), SqlError> {
    let names: Vec<&str> = locations.iter().map(|location| location.name.as_str()).collect();
    if names.contains(&name) {
        return Ok(());
    }
    let hint = match names.is_empty() {
        true => "Name locations in the --lake-file of the storage nodes, or with --lake of quire dev.".to_string(),
        false => format!("The locations are: {}", names.join(", ")),
    };
    Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("location \"{name}\" does not exist")).with_hint(hint))
}

/// Returns the files that a foreign table's options name.
pub fn parse_source(options: &[(String, String)]) -> Result<ForeignSource, SqlError> {
    const HINT: &str = "Give a path, or the namespace and the table in the location's Iceberg catalog.";
    let [format, path, namespace, table] = values(options, ["format", "path", "namespace", "table"])?;
    let is_iceberg = match format.as_deref().map(str::to_lowercase).as_deref() {
        None => path.as_ref().is_none_or(|path| METADATA_ENDS.iter().any(|end| path.ends_with(*end))),
        Some("iceberg") => true,
        Some("parquet") => false,
        Some(other) => {
            return Err(invalid(format!("format \"{other}\" not recognized"))
                .with_hint("Valid formats are parquet and iceberg. COPY, read_csv and read_json read CSV and JSON."));
        }
    };
    match (path, namespace, table) {
        (Some(path), None, None) => Ok(if is_iceberg { ForeignSource::Iceberg { path } } else { ForeignSource::Parquet { path } }),
        (Some(_), ..) => Err(invalid("option \"path\" cannot be used with \"namespace\" or \"table\"").with_hint(HINT)),
        (None, Some(namespace), Some(table)) if is_iceberg => Ok(ForeignSource::IcebergCatalog { namespace, table }),
        (None, Some(_), Some(_)) => Err(invalid("a table of a catalog must have the format iceberg")),
        (None, None, None) => Err(required("option \"path\" is required for a foreign table", HINT)),
        (None, ..) => Err(required("options \"namespace\" and \"table\" are required together", HINT)),
    }
}

/// Returns the column of the files that a column's options name.
pub fn parse_column(options: &[(String, String)]) -> Result<ForeignColumn, SqlError> {
    let [name, field_id] = values(options, ["column_name", "field_id"])?;
    let number = |text: String| {
        let id = text.parse::<i32>().ok().filter(|id| *id >= 0);
        id.ok_or_else(|| invalid(format!("option \"field_id\" must be a non-negative integer, not \"{text}\"")))
    };
    Ok(ForeignColumn { name, field_id: field_id.map(number).transpose()? })
}

/// Checks the options of IMPORT FOREIGN SCHEMA, which has none.
pub fn check_import(options: &[(String, String)]) -> Result<(), SqlError> {
    values(options, []).map(|_| ())
}

pub fn of_server(server: &ServerDef) -> ListedOptions {
    vec![("location", server.location.clone())]
}

/// Lists a foreign table's options. The format is always among them, also if it was implied.
pub fn of_source(source: &ForeignSource) -> ListedOptions {
    match source {
        ForeignSource::Parquet { path } => vec![("format", "parquet".to_string()), ("path", path.clone())],
        ForeignSource::Iceberg { path } => vec![("format", "iceberg".to_string()), ("path", path.clone())],
        ForeignSource::IcebergCatalog { namespace, table } => {
            vec![("format", "iceberg".to_string()), ("namespace", namespace.clone()), ("table", table.clone())]
        }
    }
}

pub fn of_column(column: &ForeignColumn) -> ListedOptions {
    let name = column.name.clone().map(|name| ("column_name", name));
    name.into_iter().chain(column.field_id.map(|id| ("field_id", id.to_string()))).collect()
}

/// Returns the values of the options `valid`. Fails with HV00D for another option, and with HV024 for an empty or overlong value.
fn values<const N: usize>(options: &[(String, String)], valid: [&str; N]) -> Result<[Option<String>; N], SqlError> {
    let mut found: [Option<String>; N] = std::array::from_fn(|_| None);
    for (name, value) in options {
        let Some(at) = valid.iter().position(|known| *known == name.as_str()) else {
            let hint = match valid.is_empty() {
                true => "There are no valid options in this context.".to_string(),
                false => format!("Valid options in this context are: {}", valid.join(", ")),
            };
            return Err(SqlError::new(sqlstate::FDW_INVALID_OPTION_NAME, format!("invalid option \"{name}\"")).with_hint(hint));
        };
        if value.is_empty() || value.len() > VALUE_BYTES_MAX {
            return Err(invalid(format!("option \"{name}\" must have between 1 and {VALUE_BYTES_MAX} bytes")));
        }
        found[at] = Some(value.clone());
    }
    Ok(found)
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::FDW_INVALID_ATTRIBUTE_VALUE, message)
}

fn required(message: &str, hint: &str) -> SqlError {
    SqlError::new(sqlstate::FDW_DYNAMIC_PARAMETER_VALUE_NEEDED, message).with_hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(text: &str) -> Vec<(String, String)> {
        text.split(' ').filter_map(|option| option.split_once('=')).map(|option| (option.0.to_string(), option.1.to_string())).collect()
    }

    fn printed(options: &ListedOptions) -> String {
        options.iter().map(|option| format!("{}={}", option.0, option.1)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_listed_options_of_a_table_give_the_same_table() {
        for (options, listed) in [
            ("path=a/", "format=parquet path=a/"),
            ("path=t/v1.metadata.json", "format=iceberg path=t/v1.metadata.json"),
            ("path=t/v1.metadata.json format=parquet", "format=parquet path=t/v1.metadata.json"),
            ("format=ICEBERG path=t", "format=iceberg path=t"),
            ("table=t namespace=a.b", "format=iceberg namespace=a.b table=t"),
        ] {
            let made = parse_source(&given(options)).expect(options);
            assert_eq!(printed(&of_source(&made)), listed);
            assert_eq!(parse_source(&given(listed)).expect(listed), made);
        }
    }

    #[test]
    fn wrong_options_have_the_codes_of_wrappers() {
        for (options, code) in [
            ("", "HV002"),
            ("table=t", "HV002"),
            ("file=a", "HV00D"),
            ("path=", "HV024"),
            ("path=a format=csv", "HV024"),
            ("path=a table=t", "HV024"),
            ("format=parquet namespace=n table=t", "HV024"),
        ] {
            assert_eq!(parse_source(&given(options)).expect_err(options).code, code, "{options}");
        }
        assert_eq!(parse_location(&[]).expect_err("it is required").code, "HV002");
        assert_eq!(parse_column(&given("field_id=-1")).expect_err("it is negative").code, "HV024");
        assert_eq!(check_import(&given("a=b")).expect_err("there are none").code, "HV00D");
        assert_eq!(
            printed(&of_column(&parse_column(&given("field_id=7 column_name=A")).expect("both are valid"))),
            "column_name=A field_id=7"
        );
    }
}
