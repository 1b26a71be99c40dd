//! Assigns to variables, to their fields and to their elements.

use std::sync::Arc;

use rockpool_binder::Shape;
use rockpool_catalog::session::Row;
use rockpool_plan::env::value_memory_bytes;
use rockpool_plpgsql::{Slot, Sql, Step, Target};
use rockpool_types::func::{RecordFields, resolve_function};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};

use super::frame::{Frame, mismatch_error, null_error};
use crate::routines::convert::{Typed, convert, is_row, record, with_types};

impl Frame<'_> {
    /// Gives a variable a type and a value of that type.
    pub(super) fn define(&mut self, slot: Slot, (ty, value): Typed) -> Result<()> {
        self.variables[slot].shape = Shape::of(&ty);
        self.store(slot, value)
    }

    fn store(&mut self, slot: Slot, value: Value) -> Result<()> {
        if value.is_null() && self.variables[slot].not_null {
            return Err(null_error(&format!("variable \"{}\"", self.name_of(slot))));
        }
        let variable = &mut self.variables[slot];
        if variable.shape.ty == Type::Record {
            variable.shape = Shape::of_value(&Type::Record, &value);
        }
        self.memory.release(variable.bytes);
        (variable.bytes, variable.value) = (value_memory_bytes(&value), value);
        self.memory.charge(variable.bytes)
    }

    pub(super) fn assign(&mut self, target: &Target, value: Typed) -> Result<()> {
        if let [Step::Subscripts(subscripts)] = &target.path[..]
            && let ([subscript], Type::Array(element)) = (&subscripts[..], self.variables[target.slot].shape.ty.clone())
        {
            let subscript = self.eval_integer(subscript, "array subscript in assignment")?;
            return self.assign_element(target.slot, subscript, convert(value, &element, self.executor)?);
        }
        let variable = &self.variables[target.slot];
        let changed = self.replace_part((&variable.shape.ty, &variable.value), &target.path, value, target.slot)?;
        self.store(target.slot, changed)
    }

    /// Changes or appends an element in place where it can, so that filling an array takes linear time.
    fn assign_element(&mut self, slot: Slot, subscript: i64, element: Value) -> Result<()> {
        let (variable, bytes) = (&mut self.variables[slot], value_memory_bytes(&element));
        if let Value::Array(array) = &mut variable.value
            && let [(length, lower)] = array.dimensions[..]
            && let Some(at) = usize::try_from(subscript - i64::from(lower)).ok().filter(|at| *at <= length)
            // The general path checks the array's size, each time that doubles.
            && variable.bytes.leading_zeros() == (variable.bytes + bytes).leading_zeros()
        {
            let array = Arc::make_mut(array);
            let before = array.values.get(at).map_or(0, value_memory_bytes);
            array.values.resize(length.max(at + 1), Value::Null);
            (array.values[at], array.dimensions[0].0) = (element, array.values.len());
            variable.bytes = (variable.bytes + bytes).saturating_sub(before);
            self.memory.release(before);
            return self.memory.charge(bytes);
        }
        let variable = &self.variables[slot];
        let changed =
            self.with_element((&variable.shape.ty, &variable.value), vec![Value::Int4(subscript as i32)], element)?;
        self.store(slot, changed)
    }

    fn with_element(&self, (ty, array): (&Type, &Value), subscripts: Vec<Value>, element: Value) -> Result<Value> {
        let types = [ty.clone(), ty.element().unwrap_or(ty).clone(), Type::array_of(Type::Int4)];
        self.call_built_in("array_assign", &types, &[array.clone(), element, Value::array(Type::Int4, subscripts)])
    }

    fn with_slice(
        &self,
        (ty, array): (&Type, &Value),
        bounds: &[[Option<Arc<Sql>>; 2]],
        slice: Typed,
    ) -> Result<Value> {
        // An extreme value stands for the array's own bound.
        let side = |at: usize, omitted: i32| {
            let given = |bound| self.eval_integer(bound, "array subscript in assignment").map(|it| it as i32);
            let values = bounds.iter().map(|pair| pair[at].as_ref().map_or(Ok(omitted), given).map(Value::Int4));
            values.collect::<Result<Vec<_>>>().map(|values| Value::array(Type::Int4, values))
        };
        let types = [ty.clone(), ty.clone(), Type::array_of(Type::Int4), Type::array_of(Type::Int4)];
        let arguments = [array.clone(), convert(slice, ty, self.executor)?, side(0, i32::MIN)?, side(1, i32::MAX)?];
        self.call_built_in("array_assign_slice", &types, &arguments)
    }

    fn with_json_part(&self, json: &Value, subscripts: &[Arc<Sql>], part: Typed) -> Result<Value> {
        let subscripts = subscripts.iter().map(|subscript| self.eval(subscript)).collect::<Result<Vec<_>>>()?;
        let is_array = Value::Bool(matches!(subscripts.first(), Some((Type::Int2 | Type::Int4, _))));
        let key = |subscript: Typed| match subscript.0.without_domain() {
            ty if ty.is_text() || matches!(ty, Type::Int2 | Type::Int4) => {
                convert(subscript, &Type::Text, self.executor)
            }
            ty => Err(mismatch_error(format!("subscript type {ty} is not supported"))),
        };
        let path = Value::array(Type::Text, subscripts.into_iter().map(key).collect::<Result<Vec<_>>>()?);
        let types = [Type::Jsonb, Type::array_of(Type::Text), Type::Jsonb, Type::Bool];
        self.call_built_in(
            "_jsonb_assign",
            &types,
            &[json.clone(), path, convert(part, &Type::Jsonb, self.executor)?, is_array],
        )
    }

    fn call_built_in(&self, name: &str, types: &[Type], arguments: &[Value]) -> Result<Value> {
        let function = resolve_function(name, types)?;
        self.executor.evaluate(&|ctx| function.call(arguments, &ctx.eval))
    }

    /// Returns a copy of `whole` in which the part at `path` is replaced.
    fn replace_part(&self, (ty, whole): (&Type, &Value), path: &[Step], value: Typed, slot: Slot) -> Result<Value> {
        let changed = match path {
            [] if *ty == Type::Record && !is_row(&value.0) && !value.1.is_null() => {
                return Err(mismatch_error("cannot assign non-composite value to a record variable"));
            }
            [] => return convert(value, ty, self.executor),
            [Step::Field(name), rest @ ..] => {
                let (at, fields) = Shape::of_value(ty, whole).field(self.name_of(slot), name)?;
                let mut values = match whole {
                    Value::Record(record) => record.iter().map(|(_, value)| value.clone()).collect(),
                    _ => Vec::new(),
                };
                values.resize(fields.len(), Value::Null);
                values[at] = self.replace_part((&fields[at].1, &values[at]), rest, value, slot)?;
                record(&fields, values)?
            }
            [Step::Subscripts(subscripts)] if *ty.without_domain() == Type::Jsonb => {
                self.with_json_part(whole, subscripts, value)?
            }
            [Step::Slice(bounds)] if ty.without_domain().element().is_some() => {
                self.with_slice((ty.without_domain(), whole), bounds, value)?
            }
            [Step::Slice(_), ..] => return Err(mismatch_error(format!("cannot assign to this slice of type {ty}"))),
            [Step::Subscripts(subscripts), rest @ ..] => {
                let element = match ty.without_domain() {
                    Type::Array(element) => element,

                    _ => {
                        return Err(mismatch_error(format!(
                            "cannot subscript type {ty} because it does not support subscripting"
                        )));
                    }
                };
                let subscript =
                    |it: &Arc<Sql>| Ok(Value::Int4(self.eval_integer(it, "array subscript in assignment")? as i32));
                let subscripts = subscripts.iter().map(subscript).collect::<Result<Vec<_>>>()?;
                let part = self.replace_part(
                    (element, &rockpool_executor::eval_subscript(whole, &subscripts)),
                    rest,
                    value,
                    slot,
                )?;
                self.with_element((ty.without_domain(), whole), subscripts, part)?
            }
        };
        if ty.is_domain() { convert((ty.clone(), changed), ty, self.executor) } else { Ok(changed) }
    }

    /// Assigns a row to one row variable, or its columns to a list of targets. No row means all NULLs.
    pub(super) fn assign_row(&mut self, targets: &[Target], columns: &RecordFields, row: Option<Row>) -> Result<()> {
        let wanted = match targets {
            [] => None,
            [target] if self.is_row_variable(target) => {
                self.variables[target.slot].shape.ty.fields().map(|fields| fields.types().len())
            }
            _ => Some(targets.len()),
        };
        if row.is_some() && wanted.is_some_and(|wanted| wanted != columns.len()) {
            self.fail_extra_check(
                "strict_multi_assignment",
                mismatch_error("the numbers of columns and targets differ"),
            )?;
        }
        let row = row.unwrap_or_else(|| vec![Value::Null; columns.len()]);
        match targets {
            [target] if self.is_row_variable(target) => self.assign(target, (Type::Record, record(columns, row)?)),
            _ => self.assign_each(targets, with_types(columns, row)),
        }
    }

    pub(super) fn assign_each(&mut self, targets: &[Target], values: impl Iterator<Item = Typed>) -> Result<()> {
        if targets.first().is_some_and(|target| self.is_row_variable(target)) {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "record variable cannot be part of multiple-item INTO list",
            ));
        }
        let values = values.chain(std::iter::repeat((Type::Unknown, Value::Null)));
        targets.iter().zip(values).try_for_each(|(target, value)| self.assign(target, value))
    }

    fn is_row_variable(&self, target: &Target) -> bool {
        target.path.is_empty() && is_row(&self.variables[target.slot].shape.ty)
    }
}
