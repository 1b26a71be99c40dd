//! SQL errors: an SQLSTATE code, a message and a position in the statement.
//!
//! Callers branch on [`SqlError::class`], clients branch on the SQLSTATE, and users read the message. All codes are in
//! one table, named after PostgreSQL's condition names (its appendix A).

use std::fmt;

use crate::store::StoreError;

/// The category of a SQL error, which tells the caller how to react.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// An invalid statement, an exceeded limit or a missing privilege. Retrying does not help.
    User,
    /// Retrying the whole transaction may succeed.
    Retry,
    /// An integrity constraint violation (SQLSTATE class 23).
    Conflict,
    /// A corrupt or unavailable store, or an internal bug.
    Fatal,
}

/// A five-character SQLSTATE error code.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SqlState([u8; 5]);

impl SqlState {
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("made from ASCII only")
    }

    /// Parses a code of five ASCII letters and digits.
    pub fn from_code(code: &str) -> Option<SqlState> {
        let code: [u8; 5] = code.as_bytes().try_into().ok()?;
        code.iter().all(u8::is_ascii_alphanumeric).then_some(SqlState(code))
    }
}

impl fmt::Display for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

macro_rules! states {
    ($($code:literal $name:ident)*) => {
        impl SqlState {
            $(
                #[doc = concat!("SQLSTATE ", stringify!($code), ".")]
                pub const $name: SqlState = SqlState(*$code);
            )*
        }

        /// Every SQLSTATE that the server can return, with its condition name.
        #[cfg(test)]
        const SQL_STATES: &[(SqlState, &str)] = &[$((SqlState(*$code), stringify!($name))),*];
    };
}

states! {
    b"00000" SUCCESSFUL_COMPLETION
    b"01000" WARNING
    b"01006" PRIVILEGE_NOT_REVOKED
    b"01007" PRIVILEGE_NOT_GRANTED
    b"03000" SQL_STATEMENT_NOT_YET_COMPLETE
    b"08P01" PROTOCOL_VIOLATION
    b"0A000" FEATURE_NOT_SUPPORTED
    b"0LP01" INVALID_GRANT_OPERATION
    b"0Z002" STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER
    b"20000" CASE_NOT_FOUND
    b"21000" CARDINALITY_VIOLATION
    b"22000" DATA_EXCEPTION
    b"22001" STRING_DATA_RIGHT_TRUNCATION
    b"22003" NUMERIC_VALUE_OUT_OF_RANGE
    b"22004" NULL_VALUE_NOT_ALLOWED
    b"22005" ERROR_IN_ASSIGNMENT
    b"22007" INVALID_DATETIME_FORMAT
    b"22008" DATETIME_FIELD_OVERFLOW
    b"22009" INVALID_TIME_ZONE_DISPLACEMENT_VALUE
    b"2200F" ZERO_LENGTH_CHARACTER_STRING
    b"2200G" MOST_SPECIFIC_TYPE_MISMATCH
    b"2200H" SEQUENCE_EXHAUSTED
    b"22011" SUBSTRING_ERROR
    b"22012" DIVISION_BY_ZERO
    b"22013" INVALID_PRECEDING_OR_FOLLOWING_SIZE
    b"22014" INVALID_ARGUMENT_FOR_NTILE
    b"22015" INTERVAL_FIELD_OVERFLOW
    b"22016" INVALID_ARGUMENT_FOR_NTH_VALUE
    b"2201B" INVALID_REGULAR_EXPRESSION
    b"2201E" INVALID_ARGUMENT_FOR_LOG
    b"2201F" INVALID_ARGUMENT_FOR_POWER_FUNCTION
    b"2201G" INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION
    b"2201W" INVALID_ROW_COUNT_IN_LIMIT_CLAUSE
    b"2201X" INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE
    b"22021" CHARACTER_NOT_IN_REPERTOIRE
    b"22023" INVALID_PARAMETER_VALUE
    b"22025" INVALID_ESCAPE_SEQUENCE
    b"22026" STRING_DATA_LENGTH_MISMATCH
    b"2200C" INVALID_USE_OF_ESCAPE_CHARACTER
    b"2202E" ARRAY_SUBSCRIPT_ERROR
    b"22030" DUPLICATE_JSON_OBJECT_KEY_VALUE
    b"22031" INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION
    b"22032" INVALID_JSON_TEXT
    b"22033" INVALID_SQL_JSON_SUBSCRIPT
    b"22036" NON_NUMERIC_SQL_JSON_ITEM
    b"22038" SINGLETON_SQL_JSON_ITEM_REQUIRED
    b"22039" SQL_JSON_ARRAY_NOT_FOUND
    b"2203A" SQL_JSON_MEMBER_NOT_FOUND
    b"2203B" SQL_JSON_NUMBER_NOT_FOUND
    b"2203C" SQL_JSON_OBJECT_NOT_FOUND
    b"22P02" INVALID_TEXT_REPRESENTATION
    b"22P03" INVALID_BINARY_REPRESENTATION
    b"22P04" BAD_COPY_FILE_FORMAT
    b"22P05" UNTRANSLATABLE_CHARACTER
    b"23000" INTEGRITY_CONSTRAINT_VIOLATION
    b"23502" NOT_NULL_VIOLATION
    b"23503" FOREIGN_KEY_VIOLATION
    b"23505" UNIQUE_VIOLATION
    b"23514" CHECK_VIOLATION
    b"23P01" EXCLUSION_VIOLATION
    b"25000" INVALID_TRANSACTION_STATE
    b"25001" ACTIVE_SQL_TRANSACTION
    b"25006" READ_ONLY_SQL_TRANSACTION
    b"25P01" NO_ACTIVE_SQL_TRANSACTION
    b"25P02" IN_FAILED_SQL_TRANSACTION
    b"25P03" IDLE_IN_TRANSACTION_SESSION_TIMEOUT
    b"26000" INVALID_SQL_STATEMENT_NAME
    b"27000" TRIGGERED_DATA_CHANGE_VIOLATION
    b"28000" INVALID_AUTHORIZATION_SPECIFICATION
    b"28P01" INVALID_PASSWORD
    b"2BP01" DEPENDENT_OBJECTS_STILL_EXIST
    b"2D000" INVALID_TRANSACTION_TERMINATION
    b"2F005" FUNCTION_EXECUTED_NO_RETURN_STATEMENT
    b"34000" INVALID_CURSOR_NAME
    b"39P01" TRIGGER_PROTOCOL_VIOLATED
    b"3B001" INVALID_SAVEPOINT_SPECIFICATION
    b"3D000" INVALID_CATALOG_NAME
    b"3F000" INVALID_SCHEMA_NAME
    b"40001" SERIALIZATION_FAILURE
    b"40003" STATEMENT_COMPLETION_UNKNOWN
    b"40P01" DEADLOCK_DETECTED
    b"42501" INSUFFICIENT_PRIVILEGE
    b"42601" SYNTAX_ERROR
    b"42602" INVALID_NAME
    b"42611" INVALID_COLUMN_DEFINITION
    b"42622" NAME_TOO_LONG
    b"42701" DUPLICATE_COLUMN
    b"42702" AMBIGUOUS_COLUMN
    b"42703" UNDEFINED_COLUMN
    b"42704" UNDEFINED_OBJECT
    b"42710" DUPLICATE_OBJECT
    b"42712" DUPLICATE_ALIAS
    b"42723" DUPLICATE_FUNCTION
    b"42725" AMBIGUOUS_FUNCTION
    b"42803" GROUPING_ERROR
    b"42804" DATATYPE_MISMATCH
    b"42809" WRONG_OBJECT_TYPE
    b"42830" INVALID_FOREIGN_KEY
    b"42846" CANNOT_COERCE
    b"428C9" GENERATED_ALWAYS
    b"42883" UNDEFINED_FUNCTION
    b"42939" RESERVED_NAME
    b"42P01" UNDEFINED_TABLE
    b"42P02" UNDEFINED_PARAMETER
    b"42P03" DUPLICATE_CURSOR
    b"42P04" DUPLICATE_DATABASE
    b"42P05" DUPLICATE_PREPARED_STATEMENT
    b"42P06" DUPLICATE_SCHEMA
    b"42P07" DUPLICATE_TABLE
    b"42P08" AMBIGUOUS_PARAMETER
    b"42P09" AMBIGUOUS_ALIAS
    b"42P10" INVALID_COLUMN_REFERENCE
    b"42P11" INVALID_CURSOR_DEFINITION
    b"42P13" INVALID_FUNCTION_DEFINITION
    b"42P15" INVALID_SCHEMA_DEFINITION
    b"42P16" INVALID_TABLE_DEFINITION
    b"42P17" INVALID_OBJECT_DEFINITION
    b"42P18" INDETERMINATE_DATATYPE
    b"42P19" INVALID_RECURSION
    b"42P20" WINDOWING_ERROR
    b"42P21" COLLATION_MISMATCH
    b"42P22" INDETERMINATE_COLLATION
    b"44000" WITH_CHECK_OPTION_VIOLATION
    b"53000" INSUFFICIENT_RESOURCES
    b"53100" DISK_FULL
    b"53200" OUT_OF_MEMORY
    b"53300" TOO_MANY_CONNECTIONS
    b"54000" PROGRAM_LIMIT_EXCEEDED
    b"54001" STATEMENT_TOO_COMPLEX
    b"54011" TOO_MANY_COLUMNS
    b"54023" TOO_MANY_ARGUMENTS
    b"55000" OBJECT_NOT_IN_PREREQUISITE_STATE
    b"55006" OBJECT_IN_USE
    b"55P02" CANT_CHANGE_RUNTIME_PARAM
    b"55P03" LOCK_NOT_AVAILABLE
    b"57014" QUERY_CANCELED
    b"57P01" ADMIN_SHUTDOWN
    b"57P03" CANNOT_CONNECT_NOW
    b"58000" SYSTEM_ERROR
    b"72000" SNAPSHOT_TOO_OLD
    b"P0001" RAISE_EXCEPTION
    b"P0002" NO_DATA_FOUND
    b"P0003" TOO_MANY_ROWS
    b"P0004" ASSERT_FAILURE
    b"XX000" INTERNAL_ERROR
    b"XX001" DATA_CORRUPTED
}

/// A SQL error. Its [`ErrorFields`] are boxed to keep `Result` small on the success path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlError(Box<(ErrorFields, Option<String>)>);

/// The fields of a SQL error, as in PostgreSQL's ErrorResponse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorFields {
    /// The machine-readable error code.
    pub state: SqlState,
    /// The primary human-readable message.
    pub message: String,
    /// An optional secondary message with more detail.
    pub detail: Option<String>,
    /// An optional suggestion for fixing the problem.
    pub hint: Option<String>,
    /// The 1-based character position of the error in the statement.
    pub position: Option<usize>,
    /// The schema of the affected table, for constraint violations.
    pub schema: Option<String>,
    /// The affected table, for constraint violations.
    pub table: Option<String>,
    /// The affected column, for constraint violations.
    pub column: Option<String>,
    /// The name of the violated constraint.
    pub constraint: Option<String>,
    /// The PostgreSQL source routine that raises this error. Set only where client libraries match on it.
    pub routine: Option<&'static str>,
}

impl From<rockpool_budget::Exceeded> for SqlError {
    fn from(exceeded: rockpool_budget::Exceeded) -> Self {
        use rockpool_budget::Exceeded;
        let too_complex = |message: &str| {
            SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
                .with_hint("Nest fewer expressions, queries or calls.")
        };
        match exceeded {
            Exceeded::Stack => too_complex("stack depth limit exceeded"),
            Exceeded::Steps => too_complex("statement is too complex for its length"),
            Exceeded::Cancelled => SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"),
            Exceeded::Memory { message, hint } => {
                let mut error = SqlError::new(SqlState::OUT_OF_MEMORY, message);
                error.hint = hint;
                error
            }
        }
    }
}

/// A `Result` whose error type defaults to [`SqlError`].
pub type Result<T, E = SqlError> = std::result::Result<T, E>;

impl SqlError {
    pub fn new(state: SqlState, message: impl Into<String>) -> Self {
        let fields = ErrorFields {
            state,
            message: message.into(),
            detail: None,
            hint: None,
            position: None,
            schema: None,
            table: None,
            column: None,
            constraint: None,
            routine: None,
        };
        Self(Box::new((fields, None)))
    }

    /// Creates an error for an unsupported PostgreSQL feature (0A000).
    pub fn unsupported(what: impl fmt::Display) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    /// Creates an error for a date or time unit that a type does not support (0A000).
    pub fn unsupported_for(unit: &str, ty: impl fmt::Display) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, format!("unit \"{unit}\" not supported for type {ty}"))
    }

    /// Creates an error for an internal bug (XX000).
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(SqlState::INTERNAL_ERROR, message)
    }

    /// Creates an error for corrupt stored data (XX001).
    pub fn corrupted(message: impl Into<String>) -> Self {
        Self::new(SqlState::DATA_CORRUPTED, message)
    }

    pub fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.detail = Some(detail.into());
        self
    }

    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the error's 1-based character position, unless a more specific one is already set.
    pub fn at(mut self, position: Option<usize>) -> Self {
        self.position = self.position.or(position);
        self
    }

    /// Sets what the server was doing, such as the line of COPY data that it was reading.
    pub fn with_context(mut self, context: impl Into<String>) -> Self {
        self.0.1 = Some(context.into());
        self
    }

    /// Returns the text that clients show as `CONTEXT`.
    pub fn context(&self) -> Option<&str> {
        self.0.1.as_deref()
    }

    /// Sets the affected schema and table.
    pub fn with_table(mut self, schema: impl Into<String>, table: impl Into<String>) -> Self {
        self.schema = Some(schema.into());
        self.table = Some(table.into());
        self
    }

    /// Sets the affected column.
    pub fn with_column(mut self, column: impl Into<String>) -> Self {
        self.column = Some(column.into());
        self
    }

    /// Sets the name of the violated constraint.
    pub fn with_constraint(mut self, constraint: impl Into<String>) -> Self {
        self.constraint = Some(constraint.into());
        self
    }

    /// Sets the name of the PostgreSQL source routine that raises this error.
    pub fn with_routine(mut self, routine: &'static str) -> Self {
        self.routine = Some(routine);
        self
    }

    /// Classifies the error by how the caller should react.
    pub fn class(&self) -> ErrorClass {
        match self.state.as_str() {
            "40001" | "40P01" | "55P03" => ErrorClass::Retry,
            code if code.starts_with("23") => ErrorClass::Conflict,
            code if code.starts_with("XX") || code.starts_with("58") || code == "57P01" => ErrorClass::Fatal,
            _ => ErrorClass::User,
        }
    }
}

impl std::ops::Deref for SqlError {
    type Target = ErrorFields;

    fn deref(&self) -> &ErrorFields {
        &self.0.0
    }
}

impl std::ops::DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut ErrorFields {
        &mut self.0.0
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.state, self.message)
    }
}

impl std::error::Error for SqlError {}

impl From<StoreError> for SqlError {
    fn from(error: StoreError) -> Self {
        let state = match &error {
            StoreError::Retry(_) => SqlState::SERIALIZATION_FAILURE,
            StoreError::Limit(text) if error.is_disk_full() => return Self::new(SqlState::DISK_FULL, text.clone()),
            StoreError::Limit(_) | StoreError::TransactionFull(_) => SqlState::PROGRAM_LIMIT_EXCEEDED,
            StoreError::Fatal(_) => SqlState::DATA_CORRUPTED,
        };
        let described = Self::new(state, error.to_string());
        match error {
            StoreError::TransactionFull(_) => described.with_hint(
                "Split it into smaller transactions, or raise the cluster version with `rockpool-node upgrade`, which \
                 lifts this limit.",
            ),
            _ => described,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_and_well_formed() {
        let mut seen = std::collections::BTreeSet::new();
        for (state, name) in SQL_STATES {
            assert!(seen.insert(*state), "{state} twice");
            assert!(state.as_str().bytes().all(|b| b.is_ascii_digit() || b.is_ascii_uppercase()), "{name}");
        }
    }

    #[test]
    fn store_errors_map_to_error_classes() {
        let class = |error: StoreError| SqlError::from(error).class();
        assert_eq!(class(StoreError::Retry(String::new())), ErrorClass::Retry);
        assert_eq!(class(StoreError::Limit(String::new())), ErrorClass::User);
        assert_eq!(class(StoreError::Fatal(String::new())), ErrorClass::Fatal);
        let full = SqlError::from(StoreError::TransactionFull("too much".to_string()));
        assert_eq!((full.state, full.class()), (SqlState::PROGRAM_LIMIT_EXCEEDED, ErrorClass::User));
        assert!(full.hint.as_deref().is_some_and(|hint| hint.starts_with("Split it")), "{full:?}");
    }

    #[test]
    fn keeps_the_first_error_position() {
        let error = SqlError::internal("x").at(Some(7)).at(Some(1));
        assert_eq!(error.position, Some(7));
    }
}
