//! What a client sends after its login, decoded.

use bytes::Bytes;

/// What a name in Describe or Close means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A prepared statement.
    Statement,
    /// A portal.
    Portal,
}

/// A message after the startup phase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frontend {
    /// The simple protocol: any number of statements.
    Query(String),
    /// Prepares a statement.
    Parse {
        /// Its name; empty for the one that is replaced by the next.
        name: String,
        /// Its text.
        sql: String,
        /// The types of its parameters, as oids; 0 for what the server is to find out.
        types: Vec<u32>,
    },
    /// Makes a portal: a prepared statement with its values.
    Bind(Bind),
    /// Asks what a statement or a portal takes and returns.
    Describe(Target, String),
    /// Runs a portal, or goes on with it.
    Execute {
        /// The portal's name; empty for the unnamed one.
        portal: String,
        /// Rows to return at most; 0 or less for all.
        rows_max: i32,
    },
    /// Forgets a statement or a portal.
    Close(Target, String),
    /// Wants to see what was answered so far.
    Flush,
    /// The end of a pipeline.
    Sync,
    /// The client ends the session.
    Terminate,
    /// Password, SASLInitialResponse or SASLResponse: who waits for one knows which.
    Password(Bytes),
    /// Data for a COPY. When nobody asked for it, PostgreSQL ignores it, and so do we.
    CopyData(Bytes),
    /// The end of the data.
    CopyDone,
    /// The client gives up.
    CopyFail(String),
    /// The fast path interface, which nothing here serves.
    FunctionCall,
}

/// Values for a prepared statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bind {
    /// The portal to be made; empty for the one that is replaced by the next.
    pub portal: String,
    /// The prepared statement.
    pub statement: String,
    /// Format codes of the parameters: none for text, one for all, or one each.
    pub param_formats: Vec<i16>,
    /// The parameters, encoded; `None` is NULL.
    pub params: Vec<Option<Bytes>>,
    /// Format codes of the result's columns, given as those of the parameters.
    pub result_formats: Vec<i16>,
}
