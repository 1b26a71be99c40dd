//! Binary encoding of the bound expressions that the catalog stores.
//!
//! The encoding is independent of renames and session settings. Columns are stored as table positions, relations as
//! OIDs, and literals as their values at definition time. Functions and operators are stored by name and argument
//! types, as in the function registry.
//!
//! ```text
//!   stored  :=  format expr
//!   expr    :=  kind { fields of that kind } { expr }
//! ```

use std::collections::BTreeSet;

use rockpool_catalog::{Reader, StoredExpr, Table, Writer};
use rockpool_types::func::{FunctionKind, UserRoutine, Volatility, find_resolved};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value};

use super::{ColumnId, CompareOp, Expr, Intrinsic, Position, SequenceCall};

/// Maximum depth of a stored expression, which every role must be able to list and dump. The parser's limits do not bound
/// it, since a call takes in the defaults of its routine.
const DEPTH_MAX: usize = 3_200;

const TAG_CONSTANT: u8 = 1;
const TAG_COLUMN: u8 = 2;
const TAG_WHOLE_ROW: u8 = 3;
const TAG_CALL: u8 = 4;
const TAG_COMPARE: u8 = 5;
const TAG_CAST: u8 = 6;
const TAG_AND: u8 = 7;
const TAG_OR: u8 = 8;
const TAG_NOT: u8 = 9;
const TAG_IS_NULL: u8 = 10;
const TAG_BOOLEAN_TEST: u8 = 11;
const TAG_NOT_DISTINCT: u8 = 12;
const TAG_CASE: u8 = 13;
const TAG_COALESCE: u8 = 14;
const TAG_GREATEST_LEAST: u8 = 15;
const TAG_IN_LIST: u8 = 16;
const TAG_ANY_ALL: u8 = 17;
const TAG_ANY_ALL_ELEMENT: u8 = 18;
const TAG_ARRAY: u8 = 19;
const TAG_RECORD: u8 = 20;
const TAG_SUBSCRIPT: u8 = 21;
const TAG_SEQUENCE_CALL: u8 = 22;
/// Tag for unbound SQL text from an earlier catalog format. It only occurs as the root of an expression.
const TAG_UNBOUND_SQL: u8 = 23;
const TAG_FIELD: u8 = 110;
const TAG_ROUTINE_CALL: u8 = 120;

const CAST_CONTEXTS: [CastContext; 3] = [CastContext::Implicit, CastContext::Assignment, CastContext::Explicit];
const VOLATILITIES: [Volatility; 3] = [Volatility::Immutable, Volatility::Stable, Volatility::Volatile];
const SEQUENCE_CALLS: [SequenceCall; 4] =
    [SequenceCall::Next, SequenceCall::Curr, SequenceCall::Last, SequenceCall::Set];

/// Encodes an expression for the catalog. Its columns must belong to one table and be identified [by
/// position](ColumnId::at_position).
pub fn encode_stored_expr(expr: &Expr) -> Result<StoredExpr> {
    let mut encoder = Encoder { out: Writer::new(), columns: BTreeSet::new(), relations: BTreeSet::new(), depth: 0 };
    encoder.encode_expr(expr)?;
    let Encoder { out, columns, relations, .. } = encoder;
    Ok(StoredExpr::new(columns.into_iter().collect(), relations.into_iter().collect(), out.finish())
        .with_user_types(user_types_in(expr)))
}

fn user_types_in(expr: &Expr) -> Vec<Type> {
    let mut types = BTreeSet::new();
    expr.walk(&mut |part| types.extend(Some(part.ty()).filter(|ty| ty.user_defined().is_some())));
    types.into_iter().collect()
}

/// Stores SQL text in place of a bound expression. It can be shown and dropped, but not loaded.
pub fn encode_unbound_sql(sql: &str) -> StoredExpr {
    let mut out = Writer::new();
    out.write_byte(TAG_UNBOUND_SQL);
    out.write_text(sql);
    StoredExpr::new(vec![], vec![], out.finish())
}

/// Returns the SQL text saved by [`encode_unbound_sql`], or `None` for a bound expression.
pub fn unbound_sql_text(tree: &[u8]) -> Option<String> {
    let mut reader = Reader::new(tree).ok()?;
    if reader.read_byte().ok()? == TAG_UNBOUND_SQL { reader.read_text().ok() } else { None }
}

/// Decodes a stored expression against the table's current columns.
pub fn decode_stored_expr(stored: &StoredExpr, over: Option<&Table>) -> Result<Expr> {
    decode_expr_tree(stored.serialized_tree(), over, &|oid| {
        stored.user_types().iter().find(|ty| ty.oid() == oid).cloned()
    })
}

/// Like [`decode_stored_expr`], but takes the serialized expression tree and a lookup of user-defined types.
pub fn decode_expr_tree(tree: &[u8], over: Option<&Table>, types: &dyn Fn(u32) -> Option<Type>) -> Result<Expr> {
    let mut reader = Reader::new(tree)?;
    reader.types = Some(types);
    read_expr(&mut reader, over)
}

struct Encoder {
    out: Writer,
    columns: BTreeSet<usize>,
    relations: BTreeSet<u32>,
    depth: usize,
}

/// Encodes an enum value as its index in a constant list.
fn enum_to_index<T: PartialEq>(list: &[T], item: &T) -> u8 {
    list.iter().position(|other| other == item).map_or(u8::MAX, |at| at as u8)
}

impl Encoder {
    fn encode_list(&mut self, list: &[Expr]) -> Result<()> {
        self.out.write_count(list.len());
        list.iter().try_for_each(|item| self.encode_expr(item))
    }

    fn encode_binary(&mut self, kind: u8, left: &Expr, right: &Expr) -> Result<()> {
        self.out.write_byte(kind);
        self.encode_expr(left)?;
        self.encode_expr(right)
    }

    /// Encodes an expression that consists of a type and a list of operands.
    fn encode_typed_list(&mut self, kind: u8, ty: &Type, list: &[Expr]) -> Result<()> {
        self.out.write_byte(kind);
        self.out.write_type(ty);
        self.encode_list(list)
    }

    fn encode_expr(&mut self, expr: &Expr) -> Result<()> {
        rockpool_budget::checkpoint();
        if self.depth == DEPTH_MAX {
            return Err(SqlError::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "the expression is nested too deeply to be stored",
            )
            .with_hint("The default arguments of the functions that it calls count too."));
        }
        self.depth += 1;
        self.encode_by_kind(expr).map(|()| self.depth -= 1)
    }

    fn encode_by_kind(&mut self, expr: &Expr) -> Result<()> {
        match expr {
            Expr::Constant(value, ty) => {
                if let (Value::Oid(oid), Type::Regclass) = (value, ty) {
                    self.relations.insert(*oid);
                }
                self.out.write_byte(TAG_CONSTANT);
                self.out.write_type(ty);
                self.out.write_value(value)
            }
            Expr::Column { id, .. } => {
                self.columns.insert(id.table_position());
                self.out.write_byte(TAG_COLUMN);
                self.out.write_count(id.table_position());
                Ok(())
            }
            Expr::Call { function, args, .. } if let Some(routine) = function.routine() => {
                self.relations.insert(routine.oid);
                self.encode_typed_list(TAG_ROUTINE_CALL, &function.result, args)?;
                self.out.write_u32(routine.oid);
                self.out.write_text(&routine.name);
                self.out.write_byte(enum_to_index(&VOLATILITIES, &function.volatility));
                Ok(())
            }
            Expr::Call { function, args, .. } => {
                self.out.write_byte(TAG_CALL);
                self.out.write_text(function.name);
                self.out.write_count(function.arguments.len());
                function.arguments.iter().for_each(|ty| self.out.write_type(ty));
                self.encode_list(args)
            }
            Expr::Compare { op, left, right } => {
                self.out.write_byte(TAG_COMPARE);
                self.out.write_text(op.symbol());
                self.encode_expr(left)?;
                self.encode_expr(right)
            }
            Expr::Cast { expr, to, context, .. } => {
                self.out.write_byte(TAG_CAST);
                self.out.write_type(to);
                self.out.write_byte(enum_to_index(&CAST_CONTEXTS, context));
                self.encode_expr(expr)
            }
            Expr::And(list) => {
                self.out.write_byte(TAG_AND);
                self.encode_list(list)
            }
            Expr::Or(list) => {
                self.out.write_byte(TAG_OR);
                self.encode_list(list)
            }
            Expr::Not(inner) => {
                self.out.write_byte(TAG_NOT);
                self.encode_expr(inner)
            }
            Expr::IsNull(inner) => {
                self.out.write_byte(TAG_IS_NULL);
                self.encode_expr(inner)
            }
            Expr::IsTruth(inner, wanted) => {
                self.out.write_byte(TAG_BOOLEAN_TEST);
                self.out.write_bool(*wanted);
                self.encode_expr(inner)
            }
            Expr::Same(left, right) => self.encode_binary(TAG_NOT_DISTINCT, left, right),
            Expr::Case { branches, otherwise, ty } => {
                self.out.write_byte(TAG_CASE);
                self.out.write_type(ty);
                self.out.write_count(branches.len());
                for (when, then) in branches {
                    self.encode_expr(when)?;
                    self.encode_expr(then)?;
                }
                self.encode_expr(otherwise)
            }
            Expr::Coalesce(list, ty) => self.encode_typed_list(TAG_COALESCE, ty, list),
            Expr::Extreme(greatest, list, ty) => {
                self.encode_typed_list(TAG_GREATEST_LEAST, ty, list)?;
                self.out.write_bool(*greatest);
                Ok(())
            }
            Expr::InList { expr, list } => {
                self.out.write_byte(TAG_IN_LIST);
                self.encode_expr(expr)?;
                self.encode_list(list)
            }
            Expr::Quantified { left, array, comparison, all } => {
                self.encode_binary(TAG_ANY_ALL, left, array)?;
                self.encode_expr(comparison)?;
                self.out.write_bool(*all);
                Ok(())
            }
            Expr::Element(which, ty) => {
                self.out.write_byte(TAG_ANY_ALL_ELEMENT);
                self.out.write_count(*which);
                self.out.write_type(ty);
                Ok(())
            }
            Expr::Array(list, ty) => self.encode_typed_list(TAG_ARRAY, ty, list),
            // Only a table's whole-row reference has field names.
            Expr::Record(_, Some(_)) => {
                self.out.write_byte(TAG_WHOLE_ROW);
                Ok(())
            }
            Expr::Record(list, None) => {
                self.out.write_byte(TAG_RECORD);
                self.encode_list(list)
            }
            Expr::Subscript { array, indexes, ty } => {
                self.encode_typed_list(TAG_SUBSCRIPT, ty, indexes)?;
                self.encode_expr(array)
            }
            Expr::Sequence { call, args, .. } => {
                self.out.write_byte(TAG_SEQUENCE_CALL);
                self.out.write_byte(enum_to_index(&SEQUENCE_CALLS, call));
                self.encode_list(args)
            }
            Expr::Param(number, _) => {
                let message = format!("there is no parameter ${}", number + 1);
                Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, message))
            }
            Expr::Intrinsic { op, args, ty } => match **op {
                Intrinsic::Field(at) if args[0].ty().fields().is_some() => {
                    self.encode_typed_list(TAG_FIELD, ty, args).map(|()| self.out.write_count(at))
                }
                _ => Err(SqlError::unsupported("VARIADIC or a field of a computed row in a stored expression")),
            },
            Expr::Subquery(_) | Expr::RowId => {
                Err(SqlError::internal("subqueries and row ids can't be stored in the catalog"))
            }
        }
    }
}

fn corrupted_error(what: &str) -> SqlError {
    SqlError::corrupted(format!("an expression in the catalog is damaged: {what}"))
}

fn enum_from_index<T: Copy>(list: &[T], number: u8) -> Result<T> {
    list.get(usize::from(number)).copied().ok_or_else(|| corrupted_error("unknown enum value"))
}

fn read_column(table: Option<&Table>, place: usize) -> Result<Expr> {
    let column = table.and_then(|table| table.columns.get(place));
    let column = column.ok_or_else(|| corrupted_error(&format!("there is no column {}", place + 1)))?;
    Ok(Expr::column(ColumnId::at_position(place), column.ty.clone()))
}

fn read_expr(r: &mut Reader<'_>, over: Option<&Table>) -> Result<Expr> {
    rockpool_budget::deeper(|| read_by_tag(r, over))
}

fn read_by_tag(r: &mut Reader<'_>, over: Option<&Table>) -> Result<Expr> {
    let position = Position::default();
    let one = |r: &mut Reader<'_>| Ok::<_, SqlError>(Box::new(read_expr(r, over)?));
    let list = |r: &mut Reader<'_>| r.read_list(|r| read_expr(r, over));
    Ok(match r.read_byte()? {
        TAG_CONSTANT => {
            let ty = r.read_type()?;
            Expr::Constant(r.read_value(&ty)?, ty)
        }
        TAG_COLUMN => read_column(over, r.read_count()?)?,
        TAG_WHOLE_ROW => {
            let table = over.ok_or_else(|| corrupted_error("whole-row reference without a table"))?;
            let fields = table.visible_columns().map(|(place, _)| read_column(over, place)).collect::<Result<_>>()?;
            Expr::Record(fields, Some(table.visible_columns().map(|(_, column)| column.name.clone()).collect()))
        }
        TAG_CALL => {
            let (name, types) = (r.read_text()?, r.read_list(Reader::read_type)?);
            let function =
                find_resolved(&name, &types).ok_or_else(|| corrupted_error(&format!("there is no function {name}")))?;
            Expr::Call { function: function.into(), args: list(r)?, position }
        }
        TAG_ROUTINE_CALL => read_routine_call(r, over)?,
        TAG_COMPARE => {
            let op = CompareOp::parse(&r.read_text()?).ok_or_else(|| corrupted_error("unknown comparison operator"))?;
            Expr::Compare { op, left: one(r)?, right: one(r)? }
        }
        TAG_CAST => {
            let (to, context) = (r.read_type()?, enum_from_index(&CAST_CONTEXTS, r.read_byte()?)?);
            let mut expr = one(r)?;
            // The type may have gained fields since.
            if let (Expr::Record(values, None), Some(fields)) = (expr.as_mut(), to.fields()) {
                values.extend(fields.types().iter().skip(values.len()).cloned().map(Expr::null));
            }
            Expr::Cast { expr, to, context, position }
        }
        TAG_FIELD => {
            let (ty, row) = (r.read_type()?, list(r)?);
            Expr::intrinsic(Intrinsic::Field(r.read_count()?), row, ty)
        }
        TAG_AND => Expr::And(list(r)?),
        TAG_OR => Expr::Or(list(r)?),
        TAG_NOT => Expr::Not(one(r)?),
        TAG_IS_NULL => Expr::IsNull(one(r)?),
        TAG_BOOLEAN_TEST => {
            let wanted = r.read_bool()?;
            Expr::IsTruth(one(r)?, wanted)
        }
        TAG_NOT_DISTINCT => Expr::Same(one(r)?, one(r)?),
        TAG_CASE => {
            let ty = r.read_type()?;
            let branches = r.read_list(|r| Ok((read_expr(r, over)?, read_expr(r, over)?)))?;
            Expr::Case { branches, otherwise: one(r)?, ty }
        }
        TAG_COALESCE => {
            let ty = r.read_type()?;
            Expr::Coalesce(list(r)?, ty)
        }
        TAG_GREATEST_LEAST => {
            let (ty, list) = (r.read_type()?, list(r)?);
            Expr::Extreme(r.read_bool()?, list, ty)
        }
        TAG_IN_LIST => Expr::InList { expr: one(r)?, list: list(r)? },
        TAG_ANY_ALL => Expr::Quantified { left: one(r)?, array: one(r)?, comparison: one(r)?, all: r.read_bool()? },
        TAG_ANY_ALL_ELEMENT => {
            let which = r.read_count()?;
            Expr::Element(which.min(1), r.read_type()?)
        }
        TAG_ARRAY => {
            let ty = r.read_type()?;
            Expr::Array(list(r)?, ty)
        }
        TAG_RECORD => Expr::Record(list(r)?, None),
        TAG_SUBSCRIPT => {
            let (ty, indexes) = (r.read_type()?, list(r)?);
            Expr::Subscript { array: one(r)?, indexes, ty }
        }
        TAG_SEQUENCE_CALL => {
            let call = enum_from_index(&SEQUENCE_CALLS, r.read_byte()?)?;
            Expr::Sequence { call, args: list(r)?, position }
        }
        TAG_UNBOUND_SQL => {
            let message =
                format!("an earlier release stored an expression that this one can't run: {}", r.read_text()?);
            let hint = "Drop the default, constraint or index that has it, and create it again.";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint));
        }
        other => return Err(corrupted_error(&format!("unknown kind {other}"))),
    })
}

fn read_routine_call(r: &mut Reader<'_>, over: Option<&Table>) -> Result<Expr> {
    let (result, args) = (r.read_type()?, r.read_list(|r| read_expr(r, over))?);
    let (routine, volatility) =
        (UserRoutine::new(r.read_u32()?, &r.read_text()?), enum_from_index(&VOLATILITIES, r.read_byte()?)?);
    let function =
        routine.resolve(args.iter().map(|arg| arg.ty().base()).collect(), result, FunctionKind::Scalar, volatility);
    Ok(Expr::Call { function: function.into(), args, position: Position::default() })
}
