//! The definition of a function, procedure or aggregate. Operators and casts are routines too, which gives them the
//! same overloading and dependencies.

use std::sync::{Arc, OnceLock};

use rockpool_plpgsql::{Program, Sql};
use rockpool_types::func::{RecordFields, Volatility};
use rockpool_types::{CastContext, Type};

use super::pinned::PinnedBody;
use super::types::{Polymorphism, RoutineType};
use crate::catalog::StoredExpr;

#[derive(Clone, Debug)]
pub struct Routine {
    pub id: u32,
    pub schema: String,
    pub name: String,
    pub owner: String,
    pub kind: RoutineKind,
    pub parameters: Vec<Parameter>,
    pub result: RoutineType,
    pub returns_set: bool,
    pub body: RoutineBody,
    pub options: RoutineOptions,
    /// The parsed body, which the first call fills in.
    pub compiled: OnceLock<Arc<CompiledBody>>,
}

/// The properties that ALTER FUNCTION can change. Those from `leakproof` on are stored only for display.
#[derive(Clone, Debug)]
pub struct RoutineOptions {
    pub volatility: Volatility,
    pub strict: bool,
    pub security_definer: bool,
    /// The names and values of the SET clauses.
    pub settings: Vec<(String, String)>,
    pub leakproof: bool,
    pub parallel: Parallel,
    pub cost: f32,
    pub rows: f32,
}

impl RoutineOptions {
    pub fn changes_session(&self) -> bool {
        self.security_definer || !self.settings.is_empty()
    }
}

impl Default for RoutineOptions {
    fn default() -> Self {
        RoutineOptions {
            volatility: Volatility::Volatile,
            strict: false,
            security_definer: false,
            settings: vec![],
            leakproof: false,
            parallel: Parallel::Unsafe,
            cost: 100.0,
            rows: 1_000.0,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoutineKind {
    Function,
    Procedure,
    Aggregate,
    Operator,
    /// Its parameters are the source type, and the target type as an output.
    Cast,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parallel {
    Safe,
    Restricted,
    Unsafe,
}

#[derive(Clone, Debug)]
pub struct Parameter {
    /// Empty for an unnamed parameter.
    pub name: String,
    pub mode: ParameterMode,
    pub ty: RoutineType,
    pub default: Option<StoredExpr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterMode {
    In,
    Out,
    InOut,
    Variadic,
    /// A column of `RETURNS TABLE`.
    Table,
}

#[derive(Clone, Debug)]
pub enum RoutineBody {
    Sql(String),
    Plpgsql(String),
    /// `RETURN` or `BEGIN ATOMIC`.
    Pinned(Arc<PinnedBody>),
    /// The same below cluster version 8. A piece is a constant that names the object with that OID, or else the text
    /// before that object's name.
    Standard {
        is_expression: bool,
        pieces: Vec<(String, u32)>,
    },
    Aggregate(Box<Aggregate>),
    Operator(Operator),
    /// Without a function, the value is converted through its text.
    Cast(CastContext, Option<SupportFunction>),
}

/// Only `plain` is ever run. The rest are faster ways to the same result, and are stored for dumps.
#[derive(Clone, Debug)]
pub struct Aggregate {
    pub plain: AggregateMode,
    /// The moving-aggregate mode, with its inverse transition function.
    pub moving: Option<(AggregateMode, SupportFunction)>,
    pub combine: Option<SupportFunction>,
}

#[derive(Clone, Debug)]
pub struct AggregateMode {
    pub state: RoutineType,
    pub initial: Option<String>,
    pub transition: SupportFunction,
    pub finish: Option<SupportFunction>,
    /// True if the final function also takes a NULL for each input.
    pub finish_takes_inputs: bool,
    /// `FINALFUNC_MODIFY`, as its letter in `pg_aggregate`.
    pub finish_modifies: u8,
    pub state_bytes: u32,
}

/// All but the function is stored only for dumps.
#[derive(Clone, Debug)]
pub struct Operator {
    pub function: SupportFunction,
    pub commutator: Option<String>,
    pub negator: Option<String>,
    pub hashes: bool,
    pub merges: bool,
}

impl Aggregate {
    fn modes(&self) -> impl Iterator<Item = &AggregateMode> {
        self.moving.iter().map(|(mode, _)| mode).chain([&self.plain])
    }
}

#[derive(Clone, Debug)]
pub enum SupportFunction {
    BuiltIn(String),
    Routine(u32),
}

#[derive(Debug)]
pub enum CompiledBody {
    Sql(Vec<Arc<Sql>>, Option<Arc<PinnedBody>>),
    Plpgsql(Program),
}

/// A routine's types in one call.
#[derive(Debug)]
pub struct CallTypes {
    pub parameters: Vec<Type>,
    pub result: Type,
    /// The output parameters, if they form a record.
    pub outputs: Option<RecordFields>,
    pub polymorphism: Polymorphism,
}

impl RoutineKind {
    /// Returns true for the kinds that `pg_proc` lists, which are called by name and have privileges.
    pub fn is_callable(self) -> bool {
        !matches!(self, RoutineKind::Operator | RoutineKind::Cast)
    }

    pub fn name(self) -> &'static str {
        match self {
            RoutineKind::Function => "function",
            RoutineKind::Procedure => "procedure",
            RoutineKind::Aggregate => "aggregate",
            RoutineKind::Operator => "operator",
            RoutineKind::Cast => "cast",
        }
    }
}

impl Parallel {
    pub const ALL: [Parallel; 3] = [Parallel::Safe, Parallel::Restricted, Parallel::Unsafe];

    pub fn name(self) -> &'static str {
        match self {
            Parallel::Safe => "SAFE",
            Parallel::Restricted => "RESTRICTED",
            Parallel::Unsafe => "UNSAFE",
        }
    }
}

impl ParameterMode {
    pub fn is_input(self) -> bool {
        !matches!(self, ParameterMode::Out | ParameterMode::Table)
    }

    pub fn is_output(self) -> bool {
        !matches!(self, ParameterMode::In | ParameterMode::Variadic)
    }

    pub fn name(self) -> &'static str {
        match self {
            ParameterMode::In => "IN",
            ParameterMode::Out | ParameterMode::Table => "OUT",
            ParameterMode::InOut => "INOUT",
            ParameterMode::Variadic => "VARIADIC",
        }
    }
}

impl Routine {
    pub const PARAMETERS_MAX: usize = 100;

    pub fn language(&self) -> &'static str {
        match self.body {
            RoutineBody::Sql(_) | RoutineBody::Pinned(_) | RoutineBody::Standard { .. } => "sql",
            RoutineBody::Plpgsql(_) => "plpgsql",
            RoutineBody::Aggregate(_) | RoutineBody::Operator(_) | RoutineBody::Cast(..) => "internal",
        }
    }

    pub fn inputs(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|parameter| parameter.mode.is_input())
    }

    pub fn outputs(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|parameter| parameter.mode.is_output())
    }

    pub fn input_types(&self) -> impl Iterator<Item = &RoutineType> {
        self.inputs().map(|parameter| &parameter.ty)
    }

    pub fn aggregate(&self) -> Option<&Aggregate> {
        if let RoutineBody::Aggregate(aggregate) = &self.body { Some(aggregate) } else { None }
    }

    /// Returns true if the result is a record of the output parameters.
    pub fn returns_outputs_as_record(&self) -> bool {
        self.outputs().count() > usize::from(self.kind != RoutineKind::Procedure)
    }

    /// Resolves the routine's types for the types of its inputs. Returns `None` if one stays undetermined.
    pub fn call_types(&self, inputs: &[Type]) -> Option<CallTypes> {
        let polymorphism = Polymorphism::deduce(self.input_types().zip(inputs))?;
        let parameters: Vec<Type> =
            self.parameters.iter().map(|it| polymorphism.apply(&it.ty)).collect::<Option<_>>()?;
        let outputs = self.parameters.iter().zip(&parameters).filter(|(it, _)| it.mode.is_output()).zip(1..);
        let outputs = outputs.map(|((it, ty), number)| {
            (if it.name.is_empty() { format!("column{number}") } else { it.name.clone() }, ty.clone())
        });
        let outputs = self.returns_outputs_as_record().then(|| outputs.collect());
        Some(CallTypes { result: polymorphism.apply(&self.result)?, parameters, outputs, polymorphism })
    }

    /// Returns the OIDs of the relations, routines and user-defined types that the definition refers to.
    pub fn dependencies(&self) -> Vec<u32> {
        let types = self
            .parameters
            .iter()
            .map(|it| &it.ty)
            .chain([&self.result])
            .chain(self.aggregate().into_iter().flat_map(Aggregate::modes).map(|it| &it.state));
        let mut found: Vec<u32> = types.filter_map(|ty| Some(ty.as_sql()?.user_defined()?.oid)).collect();
        found.extend(self.parameters.iter().flat_map(|it| &it.default).flat_map(StoredExpr::dependencies));
        match &self.body {
            RoutineBody::Pinned(body) => found.extend(body.view.dependencies()),
            RoutineBody::Standard { pieces, .. } => {
                found.extend(pieces.iter().map(|(_, id)| *id).filter(|id| *id != 0))
            }
            _ => {}
        }
        found.extend(
            self.support_functions()
                .into_iter()
                .filter_map(|it| if let SupportFunction::Routine(id) = it { Some(*id) } else { None }),
        );
        found
    }

    pub fn support_functions(&self) -> Vec<&SupportFunction> {
        match &self.body {
            RoutineBody::Aggregate(aggregate) => {
                let of_modes = aggregate.modes().flat_map(|mode| mode.finish.iter().chain([&mode.transition]));
                of_modes.chain(aggregate.moving.iter().map(|(_, inverse)| inverse)).chain(&aggregate.combine).collect()
            }
            RoutineBody::Operator(operator) => vec![&operator.function],
            RoutineBody::Cast(_, function) => function.iter().collect(),
            RoutineBody::Sql(_) | RoutineBody::Plpgsql(_) | RoutineBody::Pinned(_) | RoutineBody::Standard { .. } => {
                vec![]
            }
        }
    }
}
