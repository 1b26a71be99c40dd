//! Decoded PostgreSQL frontend messages, which a client sends after authentication.

use bytes::Bytes;

/// The kind of object that a Describe or Close message names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Statement,
    Portal,
}

/// A client message after the protocol's startup phase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frontend {
    /// The simple protocol: any number of statements.
    Query(String),
    /// Prepares a statement.
    Parse {
        /// The statement's name. Empty for the unnamed statement, which the next Parse replaces.
        name: String,
        sql: String,
        /// The parameter types as OIDs. 0 asks the server to infer the type.
        types: Vec<u32>,
    },
    /// Creates a portal from a prepared statement and parameter values.
    Bind(Bind),
    /// Requests the parameter and result types of a statement or portal.
    Describe(Target, String),
    /// Runs a portal, or resumes a suspended one.
    Execute {
        /// The portal's name; empty for the unnamed one.
        portal: String,
        /// Maximum number of rows to return; 0 or less means all.
        rows_max: i32,
    },
    /// Closes a prepared statement or portal.
    Close(Target, String),
    /// Asks the server to send its buffered replies.
    Flush,
    /// Ends a pipeline of extended-protocol messages.
    Sync,
    /// The client ends the session.
    Terminate,
    /// PasswordMessage, SASLInitialResponse or SASLResponse. The receiver tells them apart by its authentication state.
    Password(Bytes),
    /// Data for a COPY. Ignored outside a COPY, as in PostgreSQL.
    CopyData(Bytes),
    /// The end of the COPY data.
    CopyDone,
    /// The client aborts a COPY, with this error message.
    CopyFail(String),
    /// A fast-path function call, which is not supported.
    FunctionCall,
}

/// The Bind message: parameter values for a prepared statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bind {
    /// The portal to create. Empty for the unnamed portal, which the next Bind replaces.
    pub portal: String,
    /// The name of the prepared statement.
    pub statement: String,
    /// Format codes of the parameters: none for text, one for all, or one each.
    pub param_formats: Vec<i16>,
    /// The parameters, encoded; `None` is NULL.
    pub params: Vec<Option<Bytes>>,
    /// Format codes of the result columns: none for text, one for all, or one each.
    pub result_formats: Vec<i16>,
}
