//! Constants that name an object in a stored text, such as `'public.s'::regclass`. Each is stored with the object's OID.

use rockpool_types::{Type, quote_identifier};

use super::{Catalog, RoutineType, View};

impl Catalog {
    /// Returns the input for a `reg*` type that names a user's object under any search path.
    #[doc(hidden)]
    pub fn qualified_object_name(&self, id: u32, ty: &Type) -> Option<String> {
        let qualified = |schema: &str, name: &str| format!("{}.{}", quote_identifier(schema), quote_identifier(name));
        match ty {
            Type::Regclass => self.name_by_id(id).map(|(schema, name)| qualified(schema, name)),
            Type::Regtype => self.type_by_oid(id).map(|ty| ty.qualified_name()),
            Type::Regproc => self.routines.by_id(id).map(|it| qualified(&it.schema, &it.name)),
            Type::Regprocedure => {
                let name = |ty: &RoutineType| match ty.as_sql() {
                    Some(ty) => ty.qualified_name(),
                    None => super::routine_type_name(ty, &rockpool_types::NoCatalog),
                };
                let routine = self.routines.by_id(id)?;
                let inputs: Vec<String> = routine.input_types().map(name).collect();
                Some(format!("{}({})", qualified(&routine.schema, &routine.name), inputs.join(",")))
            }
            _ => None,
        }
    }

    #[doc(hidden)]
    pub fn object_constant(&self, id: u32, ty: &Type) -> Option<String> {
        Some(format!("'{}'::{ty}", self.qualified_object_name(id, ty)?.replace('\'', "''")))
    }

    /// Returns a stored constant with its object's present name, or `None` for any other text.
    pub(super) fn current_constant(&self, written: &str, id: u32) -> Option<String> {
        match written.strip_prefix('\'')?.rsplit_once("'::")? {
            (_, "regclass") => self.object_constant(id, &Type::Regclass),
            (_, "regproc") => self.object_constant(id, &Type::Regproc),
            (_, "regprocedure") => self.object_constant(id, &Type::Regprocedure),
            (name, "regtype") if name.ends_with("[]") => {
                self.object_constant(Type::array_of(self.type_by_oid(id)?).oid(), &Type::Regtype)
            }
            (_, "regtype") => self.object_constant(id, &Type::Regtype),
            _ => None,
        }
    }

    /// Returns the text of a view's query, with the present names in its constants.
    pub fn view_query(&self, view: &View) -> String {
        let (mut text, mut rest) = (String::new(), view.query.as_str());
        for (written, id) in &view.constants {
            if let Some((before, after)) = rest.split_once(written) {
                text.extend([before, self.current_constant(written, *id).as_ref().unwrap_or(written)]);
                rest = after;
            }
        }
        text + rest
    }
}
