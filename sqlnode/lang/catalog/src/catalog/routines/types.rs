//! The declared types of parameters and results, and the resolution of polymorphic ones.

use rockpool_types::{EnumLabels, Type, TypeKind, common_type};

#[derive(Clone, Debug, PartialEq)]
pub enum RoutineType {
    Sql(Type),
    Pseudo(&'static PseudoType),
}

/// A type that only routines can name.
#[derive(Debug, PartialEq)]
pub struct PseudoType {
    pub name: &'static str,
    pub oid: u32,
    form: Form,
    /// True for the `anycompatible` family, whose arguments are cast to a common type. Otherwise they must be equal.
    compatible: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    Trigger,
    Cursor,
    Element,
    Array,
    NonArray,
    Enum,
    Range,
    Multirange,
}

const fn pseudo(name: &'static str, oid: u32, form: Form, compatible: bool) -> PseudoType {
    PseudoType { name, oid, form, compatible }
}

pub(super) static PSEUDO_TYPES: [PseudoType; 13] = [
    pseudo("trigger", 2279, Form::Trigger, false),
    pseudo("refcursor", 1790, Form::Cursor, false),
    pseudo("anyelement", 2283, Form::Element, false),
    pseudo("anyarray", 2277, Form::Array, false),
    pseudo("anynonarray", 2776, Form::NonArray, false),
    pseudo("anyenum", 3500, Form::Enum, false),
    pseudo("anyrange", 3831, Form::Range, false),
    pseudo("anymultirange", 4537, Form::Multirange, false),
    pseudo("anycompatible", 5077, Form::Element, true),
    pseudo("anycompatiblearray", 5078, Form::Array, true),
    pseudo("anycompatiblenonarray", 5079, Form::NonArray, true),
    pseudo("anycompatiblerange", 5080, Form::Range, true),
    pseudo("anycompatiblemultirange", 4538, Form::Multirange, true),
];

impl RoutineType {
    /// Looks up a type that no column can have.
    pub fn pseudo_by_name(name: &str) -> Option<RoutineType> {
        match name {
            "record" => Some(RoutineType::Sql(Type::Record)),
            "void" => Some(RoutineType::Sql(Type::Void)),
            _ => PSEUDO_TYPES.iter().find(|pseudo| pseudo.name == name).map(RoutineType::Pseudo),
        }
    }

    pub fn oid(&self) -> u32 {
        match self {
            RoutineType::Sql(ty) => ty.oid(),
            RoutineType::Pseudo(pseudo) => pseudo.oid,
        }
    }

    pub fn as_sql(&self) -> Option<&Type> {
        if let RoutineType::Sql(ty) = self { Some(ty) } else { None }
    }

    pub fn is_trigger(&self) -> bool {
        matches!(self, RoutineType::Pseudo(pseudo) if pseudo.form == Form::Trigger)
    }

    fn polymorphic(&self) -> Option<&PseudoType> {
        match self {
            RoutineType::Pseudo(pseudo) if !matches!(pseudo.form, Form::Trigger | Form::Cursor) => Some(pseudo),
            _ => None,
        }
    }

    /// Returns the type of the values, or `None` if that depends on the call.
    pub fn concrete(&self) -> Option<Type> {
        Polymorphism::default().apply(self)
    }

    /// Returns the type of each argument for a variadic parameter of this type, which must be an array.
    pub fn element(&self) -> Option<RoutineType> {
        let Some(array) = self.polymorphic() else { return self.as_sql()?.element().cloned().map(RoutineType::Sql) };
        let name = if array.compatible { "anycompatible" } else { "anyelement" };
        RoutineType::pseudo_by_name(name).filter(|_| array.form == Form::Array)
    }

    /// Turns a type that was resolved for [`Polymorphism::example`] back into one of this type's family.
    pub fn generalize(&self, ty: Type) -> RoutineType {
        let mut family = PSEUDO_TYPES
            .iter()
            .map(RoutineType::Pseudo)
            .filter(|it| it.polymorphic().zip(self.polymorphic()).is_some_and(|(a, b)| a.compatible == b.compatible));
        family.find(|it| Polymorphism::example().apply(it).as_ref() == Some(&ty)).unwrap_or(RoutineType::Sql(ty))
    }

    /// Returns true if arguments of these types always tell what this type stands for.
    pub fn follows_from<'t>(&self, inputs: impl Iterator<Item = &'t RoutineType>) -> bool {
        let is_range = |pseudo: &PseudoType| matches!(pseudo.form, Form::Range | Form::Multirange);
        self.polymorphic().is_none_or(|own| {
            inputs
                .filter_map(RoutineType::polymorphic)
                .any(|it| it.compatible == own.compatible && (is_range(it) || !is_range(own)))
        })
    }
}

/// The types that `anyelement` and `anycompatible` stand for in one call.
#[derive(Debug, Default)]
pub struct Polymorphism([Option<Type>; 2]);

impl Polymorphism {
    /// Stands in for every call where a polymorphic definition is checked. No function is declared with this type.
    pub fn example() -> Polymorphism {
        Polymorphism([Some(example_type()), Some(example_type())])
    }

    /// Takes each parameter with the type of its argument. Returns `None` if they contradict each other.
    pub fn deduce<'t>(arguments: impl Iterator<Item = (&'t RoutineType, &'t Type)>) -> Option<Polymorphism> {
        let (mut element, mut compatible) = (None::<Type>, Vec::new());
        for (pseudo, given) in arguments.filter_map(|(declared, given)| Some((declared.polymorphic()?, given))) {
            let plain = given.without_domain();
            let found = match (pseudo.form, plain.kind()) {
                _ if *given == Type::Unknown => given,
                (Form::Array, _) => plain.element()?,
                (Form::Element, _) | (Form::Enum, Some(TypeKind::Enum(_))) => given,
                (Form::NonArray, _) if plain.element().is_none() => given,
                (Form::Range, Some(TypeKind::Range(_))) | (Form::Multirange, Some(TypeKind::Multirange(_))) => {
                    plain.range_subtype()?
                }
                _ => return None,
            };
            if pseudo.compatible {
                compatible.push(found.base());
            } else if *found != Type::Unknown && !element.get_or_insert_with(|| found.base()).same_base(found) {
                return None;
            }
        }
        let common = (!compatible.is_empty()).then(|| common_type(&compatible, "argument")).transpose().ok()?;
        Some(Polymorphism([element, common]))
    }

    pub fn apply(&self, declared: &RoutineType) -> Option<Type> {
        let RoutineType::Pseudo(pseudo) = declared else { return declared.as_sql().cloned() };
        let element = self.0[usize::from(pseudo.compatible)].as_ref();
        Some(match pseudo.form {
            Form::Trigger => Type::Record,
            Form::Cursor => Type::Text,
            Form::Element | Form::NonArray | Form::Enum => element?.clone(),
            Form::Array => Type::array_of(element.filter(|element| element.element().is_none())?.clone()),
            Form::Range => element?.range_types()?[0].clone(),
            Form::Multirange => element?.range_types()?[1].clone(),
        })
    }
}

fn example_type() -> Type {
    Type::derive((u32::MAX - 1, u32::MAX), "public", "anyelement", TypeKind::Enum(EnumLabels::new([])))
}

pub fn routine_type_name(ty: &RoutineType, names: &dyn rockpool_types::CatalogLookup) -> String {
    match ty {
        RoutineType::Pseudo(pseudo) => pseudo.name.to_owned(),
        RoutineType::Sql(Type::Char(None)) => "character".to_owned(),
        RoutineType::Sql(ty) => {
            ty.user_defined().and_then(|_| names.user_type_name(ty.oid())).unwrap_or_else(|| ty.to_string())
        }
    }
}
