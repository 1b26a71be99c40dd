//! The syntax tree of a PL/pgSQL program.

use std::sync::Arc;

use rockpool_types::SqlState;

use crate::conditions::Condition;

/// A variable's position in a call's frame. Parameters come first, then the implicit variables, then `FOUND`.
pub type Slot = usize;

/// What the parser needs to know of the routine that a program belongs to.
#[derive(Debug)]
pub struct Signature<'a> {
    /// The routine's name, which qualifies its parameters.
    pub name: &'a str,
    /// The names of all parameters. An empty name leaves only `$n`.
    pub parameters: &'a [&'a str],
    /// Other variables that the caller supplies, such as `NEW`.
    pub implicit: &'a [&'a str],
    pub returns: Returns,
}

/// The forms of RETURN that a routine allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Returns {
    Value,
    /// The function returns `void` or its output parameters.
    Implicitly,
    Procedure,
    Set,
    SetOfOutputs,
}

#[derive(Debug)]
pub struct Program {
    pub body: Block,
    /// The name of the variable in each slot.
    pub variables: Vec<String>,
    pub found: Slot,
    /// The `#variable_conflict` option.
    pub conflict: Option<NameConflict>,
    /// All embedded SQL, for checking its syntax.
    pub sql: Vec<Arc<Sql>>,
    /// The types of all declarations, for checking that they exist.
    pub types: Vec<TypeName>,
}

/// The meaning of a name that is both a variable and a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameConflict {
    #[default]
    Error,
    UseVariable,
    UseColumn,
}

/// An embedded SQL statement. An expression is turned into a SELECT.
#[derive(Debug)]
pub struct Sql {
    pub text: String,
    /// The variables that the text may refer to.
    pub names: Vec<Name>,
}

/// One way to refer to a variable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The variable's name, optionally preceded by a label.
    pub parts: Vec<String>,
    pub slot: Slot,
}

#[derive(Debug)]
pub struct Block {
    /// The nesting depth, by which EXIT names the block.
    pub depth: usize,
    pub declarations: Vec<Declaration>,
    pub statements: Vec<Statement>,
    pub handlers: Option<Handlers>,
}

#[derive(Debug)]
pub struct Declaration {
    pub slot: Slot,
    pub ty: TypeName,
    pub not_null: bool,
    pub default: Option<Arc<Sql>>,
}

#[derive(Clone, Debug)]
pub enum TypeName {
    /// A type as SQL writes it, or `table.column%TYPE`.
    Written(String),
    /// `table%ROWTYPE`
    Row(String),
    /// `variable%TYPE`
    Like(Slot),
}

#[derive(Debug)]
pub struct Handlers {
    pub sqlstate: Slot,
    pub sqlerrm: Slot,
    pub list: Vec<(Vec<Condition>, Vec<Statement>)>,
}

#[derive(Debug)]
pub struct Statement {
    pub line: usize,
    pub action: Action,
}

/// A condition with the statements that it guards.
pub type Branch = (Arc<Sql>, Vec<Statement>);

#[derive(Debug)]
pub enum Action {
    Block(Block),
    Assign(Target, Arc<Sql>),
    If(Vec<Branch>, Vec<Statement>),
    /// The subject of a simple CASE is stored in a variable, which the conditions read.
    Case {
        subject: Option<(Slot, Arc<Sql>)>,
        branches: Vec<Branch>,
        otherwise: Option<Vec<Statement>>,
    },
    Loop {
        depth: usize,
        kind: Loop,
        body: Vec<Statement>,
    },
    Exit {
        depth: usize,
        continues: bool,
        condition: Option<Arc<Sql>>,
    },
    Return(Option<Arc<Sql>>),
    ReturnNext(Option<Arc<Sql>>),
    ReturnQuery(Query),
    Raise(Raise),
    /// `RAISE` without arguments.
    Reraise,
    Assert(Arc<Sql>, Option<Arc<Sql>>),
    Run(Query, Option<Destination>),
    Perform(Arc<Sql>),
    /// COMMIT or ROLLBACK.
    EndTransaction {
        commits: bool,
    },
    /// CALL, or DO.
    Call(Arc<Sql>, Vec<CallArgument>),
    Diagnostics {
        stacked: bool,
        items: Vec<(Target, Diagnostic)>,
    },
    Open(Open),
    /// FETCH, or MOVE if there are no targets.
    Fetch {
        cursor: Slot,
        motion: Motion,
        targets: Vec<Target>,
    },
    Close(Slot),
}

/// A variable, or a part of one, that is assigned to.
#[derive(Debug)]
pub struct Target {
    pub slot: Slot,
    pub path: Vec<Step>,
}

#[derive(Debug)]
pub enum Step {
    Field(String),
    Subscripts(Vec<Arc<Sql>>),
    /// The lower and upper bound in each dimension.
    Slice(Vec<[Option<Arc<Sql>>; 2]>),
}

/// An INTO clause.
#[derive(Debug)]
pub struct Destination {
    pub strict: bool,
    pub targets: Vec<Target>,
}

#[derive(Debug)]
pub struct CallArgument {
    /// The parameter's name, in named notation.
    pub name: Option<String>,
    /// Set if the argument is a variable, which can receive an output.
    pub variable: Option<Target>,
}

#[derive(Debug)]
pub enum Query {
    Static(Arc<Sql>),
    /// `EXECUTE text USING parameters`
    Dynamic(Arc<Sql>, Vec<Arc<Sql>>),
}

#[derive(Debug)]
pub enum Loop {
    Forever,
    While(Arc<Sql>),
    Range { slot: Slot, reverse: bool, from: Arc<Sql>, to: Arc<Sql>, step: Option<Arc<Sql>> },
    Query(Vec<Target>, Query),
    Cursor(Target, Open),
    Array { targets: Vec<Target>, slice: usize, array: Arc<Sql> },
}

#[derive(Debug)]
pub struct Open {
    pub cursor: Slot,
    /// True if the variable cannot receive a generated name.
    pub is_constant: bool,
    pub arguments: Vec<(Target, Arc<Sql>)>,
    pub query: Query,
    /// False for `NO SCROLL`.
    pub scroll: bool,
}

#[derive(Debug)]
pub enum Motion {
    Absolute(Arc<Sql>),
    Relative(Arc<Sql>),
    /// Moves over a number of rows, or over all.
    Over {
        count: Option<Arc<Sql>>,
        backward: bool,
    },
}

#[derive(Debug)]
pub struct Raise {
    pub level: Level,
    /// The condition's code, and its name as written.
    pub condition: Option<(SqlState, String)>,
    /// The message's literal text, split at its placeholders. Empty if there is no message.
    pub pieces: Vec<String>,
    pub arguments: Vec<Arc<Sql>>,
    pub options: Vec<(Diagnostic, Arc<Sql>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Debug,
    Log,
    Info,
    Notice,
    Warning,
    Exception,
}

/// An item of GET DIAGNOSTICS, or an option of RAISE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Diagnostic {
    RowCount,
    CallStack,
    State,
    Message,
    Detail,
    Hint,
    Context,
    Schema,
    Table,
    Column,
    Constraint,
    DataType,
}

impl Action {
    /// Returns the statement's name in an error's context.
    pub fn name(&self) -> &'static str {
        match self {
            Action::Block(_) => "statement block",
            Action::Assign(..) => "assignment",
            Action::If(..) => "IF",
            Action::Case { .. } => "CASE",
            Action::Loop { kind: Loop::Forever, .. } => "LOOP",
            Action::Loop { kind: Loop::While(_), .. } => "WHILE",
            Action::Loop { kind: Loop::Array { .. }, .. } => "FOREACH",
            Action::Loop { .. } => "FOR",
            Action::Exit { continues: true, .. } => "CONTINUE",
            Action::Exit { .. } => "EXIT",
            Action::Return(_) => "RETURN",
            Action::ReturnNext(_) => "RETURN NEXT",
            Action::ReturnQuery(_) => "RETURN QUERY",
            Action::Raise(_) | Action::Reraise => "RAISE",
            Action::Assert(..) => "ASSERT",
            Action::Run(Query::Static(_), _) => "SQL statement",
            Action::Run(..) => "EXECUTE",
            Action::Perform(_) => "PERFORM",
            Action::EndTransaction { commits: true } => "COMMIT",
            Action::EndTransaction { commits: false } => "ROLLBACK",
            Action::Call(..) => "CALL",
            Action::Diagnostics { .. } => "GET DIAGNOSTICS",
            Action::Open(_) => "OPEN",
            Action::Fetch { .. } => "FETCH",
            Action::Close(_) => "CLOSE",
        }
    }
}
