//! The SQLSTATE codes that Quire reports, under the names of PostgreSQL's conditions.

// Class 00: successful completion.
pub const SUCCESSFUL_COMPLETION: &str = "00000";

// Class 01: warning.
pub const WARNING: &str = "01000";
pub const PRIVILEGE_NOT_REVOKED: &str = "01006";
pub const PRIVILEGE_NOT_GRANTED: &str = "01007";

// Class 08: connection exception.
pub const SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION: &str = "08004";
pub const CONNECTION_FAILURE: &str = "08006";
pub const TRANSACTION_RESOLUTION_UNKNOWN: &str = "08007";
pub const PROTOCOL_VIOLATION: &str = "08P01";

// Class 09: triggered action exception.
pub const TRIGGERED_ACTION_EXCEPTION: &str = "09000";

// Class 0A: feature not supported.
pub const FEATURE_NOT_SUPPORTED: &str = "0A000";

// Class 0L: invalid grantor.
pub const INVALID_GRANT_OPERATION: &str = "0LP01";

// Class 0Z: diagnostics exception.
pub const STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER: &str = "0Z002";

// Class 20: case not found.
pub const CASE_NOT_FOUND: &str = "20000";

// Class 21: cardinality violation.
pub const CARDINALITY_VIOLATION: &str = "21000";

// Class 22: data exception.
pub const DATA_EXCEPTION: &str = "22000";
pub const STRING_DATA_RIGHT_TRUNCATION: &str = "22001";
pub const NUMERIC_VALUE_OUT_OF_RANGE: &str = "22003";
pub const NULL_VALUE_NOT_ALLOWED: &str = "22004";
pub const ERROR_IN_ASSIGNMENT: &str = "22005";
pub const INVALID_DATETIME_FORMAT: &str = "22007";
pub const DATETIME_FIELD_OVERFLOW: &str = "22008";
pub const INVALID_TIME_ZONE_DISPLACEMENT_VALUE: &str = "22009";
pub const INVALID_USE_OF_ESCAPE_CHARACTER: &str = "2200C";
pub const ZERO_LENGTH_CHARACTER_STRING: &str = "2200F";
pub const SEQUENCE_GENERATOR_LIMIT_EXCEEDED: &str = "2200H";
pub const INVALID_XML_DOCUMENT: &str = "2200M";
pub const INVALID_XML_CONTENT: &str = "2200N";
pub const INVALID_XML_COMMENT: &str = "2200S";
pub const SUBSTRING_ERROR: &str = "22011";
pub const DIVISION_BY_ZERO: &str = "22012";
pub const INVALID_PRECEDING_OR_FOLLOWING_SIZE: &str = "22013";
pub const INVALID_ARGUMENT_FOR_NTILE_FUNCTION: &str = "22014";
pub const INTERVAL_FIELD_OVERFLOW: &str = "22015";
pub const INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION: &str = "22016";
pub const INVALID_REGULAR_EXPRESSION: &str = "2201B";
pub const INVALID_ARGUMENT_FOR_LOGARITHM: &str = "2201E";
pub const INVALID_ARGUMENT_FOR_POWER_FUNCTION: &str = "2201F";
pub const INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION: &str = "2201G";
pub const INVALID_ROW_COUNT_IN_LIMIT_CLAUSE: &str = "2201W";
pub const INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE: &str = "2201X";
pub const CHARACTER_NOT_IN_REPERTOIRE: &str = "22021";
pub const INVALID_PARAMETER_VALUE: &str = "22023";
pub const INVALID_ESCAPE_SEQUENCE: &str = "22025";
pub const STRING_DATA_LENGTH_MISMATCH: &str = "22026";
pub const ARRAY_SUBSCRIPT_ERROR: &str = "2202E";
pub const INVALID_TABLESAMPLE_REPEAT: &str = "2202G";
pub const INVALID_TABLESAMPLE_ARGUMENT: &str = "2202H";
pub const DUPLICATE_JSON_OBJECT_KEY_VALUE: &str = "22030";
pub const MORE_THAN_ONE_SQL_JSON_ITEM: &str = "22034";
pub const NO_SQL_JSON_ITEM: &str = "22035";
pub const SQL_JSON_SCALAR_REQUIRED: &str = "2203F";
pub const INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION: &str = "22031";
pub const INVALID_SQL_JSON_SUBSCRIPT: &str = "22033";
pub const NON_NUMERIC_SQL_JSON_ITEM: &str = "22036";
pub const SINGLETON_SQL_JSON_ITEM_REQUIRED: &str = "22038";
pub const SQL_JSON_ARRAY_NOT_FOUND: &str = "22039";
pub const SQL_JSON_MEMBER_NOT_FOUND: &str = "2203A";
pub const SQL_JSON_NUMBER_NOT_FOUND: &str = "2203B";
pub const SQL_JSON_OBJECT_NOT_FOUND: &str = "2203C";
pub const INVALID_TEXT_REPRESENTATION: &str = "22P02";
pub const INVALID_BINARY_REPRESENTATION: &str = "22P03";
pub const BAD_COPY_FILE_FORMAT: &str = "22P04";
pub const UNTRANSLATABLE_CHARACTER: &str = "22P05";

// Class 23: integrity constraint violation.
pub const NOT_NULL_VIOLATION: &str = "23502";
pub const FOREIGN_KEY_VIOLATION: &str = "23503";
pub const UNIQUE_VIOLATION: &str = "23505";
pub const CHECK_VIOLATION: &str = "23514";
pub const EXCLUSION_VIOLATION: &str = "23P01";

// Class 24: invalid cursor state.
pub const INVALID_CURSOR_STATE: &str = "24000";

// Class 25: invalid transaction state.
pub const ACTIVE_SQL_TRANSACTION: &str = "25001";
pub const READ_ONLY_SQL_TRANSACTION: &str = "25006";
pub const NO_ACTIVE_SQL_TRANSACTION: &str = "25P01";
pub const IN_FAILED_SQL_TRANSACTION: &str = "25P02";
pub const IDLE_IN_TRANSACTION_SESSION_TIMEOUT: &str = "25P03";
pub const TRANSACTION_TIMEOUT: &str = "25P04";

// Class 26: invalid SQL statement name.
pub const INVALID_SQL_STATEMENT_NAME: &str = "26000";

// Class 27: triggered data change violation.
pub const TRIGGERED_DATA_CHANGE_VIOLATION: &str = "27000";

// Class 28: invalid authorization specification.
pub const INVALID_AUTHORIZATION_SPECIFICATION: &str = "28000";
pub const INVALID_PASSWORD: &str = "28P01";

// Class 2B: dependent privilege descriptors still exist.
pub const DEPENDENT_OBJECTS_STILL_EXIST: &str = "2BP01";

// Class 2D: invalid transaction termination.
pub const INVALID_TRANSACTION_TERMINATION: &str = "2D000";

// Class 2F: SQL routine exception.
pub const FUNCTION_EXECUTED_NO_RETURN_STATEMENT: &str = "2F005";

// Class 34: invalid cursor name.
pub const INVALID_CURSOR_NAME: &str = "34000";

// Class 39: external routine invocation exception.
pub const EXTERNAL_ROUTINE_INVOCATION_EXCEPTION: &str = "39000";
pub const TRIGGER_PROTOCOL_VIOLATED: &str = "39P01";
pub const EVENT_TRIGGER_PROTOCOL_VIOLATED: &str = "39P03";

// Class 3B: savepoint exception.
pub const INVALID_SAVEPOINT_SPECIFICATION: &str = "3B001";

// Class 3D: invalid catalog name.
pub const INVALID_CATALOG_NAME: &str = "3D000";

// Class 3F: invalid schema name.
pub const INVALID_SCHEMA_NAME: &str = "3F000";

// Class 40: transaction rollback.
pub const SERIALIZATION_FAILURE: &str = "40001";
pub const DEADLOCK_DETECTED: &str = "40P01";

// Class 42: syntax error or access rule violation.
pub const INSUFFICIENT_PRIVILEGE: &str = "42501";
pub const SYNTAX_ERROR: &str = "42601";
pub const INVALID_NAME: &str = "42602";
pub const NAME_TOO_LONG: &str = "42622";
pub const DUPLICATE_COLUMN: &str = "42701";
pub const AMBIGUOUS_COLUMN: &str = "42702";
pub const UNDEFINED_COLUMN: &str = "42703";
pub const UNDEFINED_OBJECT: &str = "42704";
pub const DUPLICATE_OBJECT: &str = "42710";
pub const DUPLICATE_ALIAS: &str = "42712";
pub const DUPLICATE_FUNCTION: &str = "42723";
pub const AMBIGUOUS_FUNCTION: &str = "42725";
pub const GROUPING_ERROR: &str = "42803";
pub const DATATYPE_MISMATCH: &str = "42804";
pub const WRONG_OBJECT_TYPE: &str = "42809";
pub const INVALID_FOREIGN_KEY: &str = "42830";
pub const CANNOT_COERCE: &str = "42846";
pub const UNDEFINED_FUNCTION: &str = "42883";
pub const GENERATED_ALWAYS: &str = "428C9";
pub const INVALID_COLUMN_DEFINITION: &str = "42611";
pub const RESERVED_NAME: &str = "42939";
pub const UNDEFINED_TABLE: &str = "42P01";
pub const UNDEFINED_PARAMETER: &str = "42P02";
pub const DUPLICATE_CURSOR: &str = "42P03";
pub const DUPLICATE_DATABASE: &str = "42P04";
pub const DUPLICATE_PREPARED_STATEMENT: &str = "42P05";
pub const DUPLICATE_SCHEMA: &str = "42P06";
pub const DUPLICATE_TABLE: &str = "42P07";
pub const AMBIGUOUS_PARAMETER: &str = "42P08";
pub const AMBIGUOUS_ALIAS: &str = "42P09";
pub const INVALID_COLUMN_REFERENCE: &str = "42P10";
pub const INVALID_CURSOR_DEFINITION: &str = "42P11";
pub const INVALID_FUNCTION_DEFINITION: &str = "42P13";
pub const INVALID_SCHEMA_DEFINITION: &str = "42P15";
pub const INVALID_TABLE_DEFINITION: &str = "42P16";
pub const INVALID_OBJECT_DEFINITION: &str = "42P17";
pub const INDETERMINATE_DATATYPE: &str = "42P18";
pub const INVALID_RECURSION: &str = "42P19";
pub const WINDOWING_ERROR: &str = "42P20";
pub const COLLATION_MISMATCH: &str = "42P21";
pub const INDETERMINATE_COLLATION: &str = "42P22";

// Class 44: with check option violation.
pub const WITH_CHECK_OPTION_VIOLATION: &str = "44000";

// Class 53: insufficient resources.
pub const DISK_FULL: &str = "53100";
pub const OUT_OF_MEMORY: &str = "53200";
pub const TOO_MANY_CONNECTIONS: &str = "53300";
pub const CONFIGURATION_LIMIT_EXCEEDED: &str = "53400";

// Class 54: program limit exceeded.
pub const PROGRAM_LIMIT_EXCEEDED: &str = "54000";
pub const STATEMENT_TOO_COMPLEX: &str = "54001";
pub const TOO_MANY_COLUMNS: &str = "54011";
pub const TOO_MANY_ARGUMENTS: &str = "54023";

// Class 55: object not in prerequisite state.
pub const OBJECT_NOT_IN_PREREQUISITE_STATE: &str = "55000";
pub const OBJECT_IN_USE: &str = "55006";
pub const CANT_CHANGE_RUNTIME_PARAM: &str = "55P02";
pub const LOCK_NOT_AVAILABLE: &str = "55P03";

// Class 57: operator intervention.
pub const QUERY_CANCELED: &str = "57014";
pub const ADMIN_SHUTDOWN: &str = "57P01";
pub const CANNOT_CONNECT_NOW: &str = "57P03";
pub const IDLE_SESSION_TIMEOUT: &str = "57P05";

// Class 58: system error.
pub const SYSTEM_ERROR: &str = "58000";
pub const IO_ERROR: &str = "58030";
pub const UNDEFINED_FILE: &str = "58P01";
pub const DUPLICATE_FILE: &str = "58P02";

// Class 72: snapshot failure.
pub const SNAPSHOT_TOO_OLD: &str = "72000";

// Class F0: configuration file error.
pub const CONFIG_FILE_ERROR: &str = "F0000";

// Class HV: foreign data wrapper error.
pub const FDW_DYNAMIC_PARAMETER_VALUE_NEEDED: &str = "HV002";
pub const FDW_INVALID_OPTION_NAME: &str = "HV00D";
pub const FDW_INVALID_ATTRIBUTE_VALUE: &str = "HV024";

// Class P0: PL/pgSQL error.
pub const RAISE_EXCEPTION: &str = "P0001";
pub const NO_DATA_FOUND: &str = "P0002";
pub const TOO_MANY_ROWS: &str = "P0003";
pub const ASSERT_FAILURE: &str = "P0004";

// Class XX: internal error.
pub const INTERNAL_ERROR: &str = "XX000";
pub const DATA_CORRUPTED: &str = "XX001";

/// The classes of SQLSTATE codes that Quire tests for. A code's first two characters are its class.
pub mod class {
    pub const CONNECTION_EXCEPTION: &str = "08";
    pub const FEATURE_NOT_SUPPORTED: &str = "0A";
    pub const DATA_EXCEPTION: &str = "22";
    pub const INTEGRITY_CONSTRAINT_VIOLATION: &str = "23";
    pub const INVALID_SCHEMA_NAME: &str = "3F";
    pub const TRANSACTION_ROLLBACK: &str = "40";
    pub const SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION: &str = "42";
    pub const INSUFFICIENT_RESOURCES: &str = "53";
    pub const PROGRAM_LIMIT_EXCEEDED: &str = "54";
    pub const OBJECT_NOT_IN_PREREQUISITE_STATE: &str = "55";
    pub const OPERATOR_INTERVENTION: &str = "57";
    pub const SYSTEM_ERROR: &str = "58";
    pub const SNAPSHOT_FAILURE: &str = "72";
    pub const INTERNAL_ERROR: &str = "XX";
    /// The common prefix of the classes 20 to 2F, which are about values, constraints and the state of cursors or transactions.
    pub const DATA_OR_STATE: &str = "2";
}

/// Whether an SQLSTATE code belongs to one of several [classes](class).
pub fn is_in(code: &str, classes: &[&str]) -> bool {
    classes.iter().any(|class| code.starts_with(class))
}
