//! Compares the catalog before and after a schema change, so that no statement needs its own code for grants.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_catalog::access::{Authority, Securable};
use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{
    ANY_SCHEMA, AccessControl, Catalog, ObjectClass, REVOCATION_KEY, RoutineKind, is_database_oid, is_temporary_schema,
};
use rockpool_types::{Privileges, Result, Store, Type};

use super::defaults::apply_defaults;

/// Checks that the user may create what is new, gives that its default privileges, and forgets what is gone.
pub(crate) fn follow_schema_change(before: &Catalog, store: &mut dyn Store, session: &SessionInfo) -> Result<()> {
    if before.access.is_unused() && !session.has_switched_role() {
        return Ok(());
    }
    let after = Catalog::read(store)?;
    let (authority, mut access) = (Authority::current(before, session), after.access.clone());
    let [old, new] =
        [before, &after].map(|catalog| Securable::all(catalog).map(|it| (it.id, it)).collect::<BTreeMap<_, _>>());
    let schema_id = |catalog: &Catalog, object: &Securable<'_>| catalog.schema(object.schema).map(|schema| schema.id);
    for object in new.values() {
        for ty in used_types(&after, object.id)
            .difference(&used_types(before, object.id))
            .filter_map(|id| before.user_type(*id))
        {
            authority.require(&Securable::user_type(ty), Privileges::USAGE)?;
        }
        let Some(was) = old.get(&object.id) else {
            let kind = after.routines.by_id(object.id).map(|routine| routine.kind);
            if kind != Some(RoutineKind::Cast) {
                require_create(&authority, object)?;
            }
            if kind.is_none_or(RoutineKind::is_callable) && !after.collations.contains_key(&object.id) {
                apply_defaults(object, &after, &mut access);
            }
            continue;
        };
        if was.name != object.name || schema_id(before, was) != schema_id(&after, object) {
            require_create(&authority, object)?;
        }
        if was.owner != object.owner {
            store.put(REVOCATION_KEY.to_vec(), Vec::new())?;
        }
    }
    access.cluster.has_dropped_closed |=
        old.values().any(|it| it.class == ObjectClass::Table && !new.contains_key(&it.id) && it.is_closed(before));
    forget_dropped(&mut access, &new, &after);
    access.write_changes(&after.access, store).map(drop)
}

/// Returns OIDs that include those of the user-defined types that an object is built from.
fn used_types(catalog: &Catalog, id: u32) -> BTreeSet<u32> {
    let of_table = catalog.table_by_id(id).into_iter().flat_map(|table| table.user_types());
    let of_type = catalog.user_type(id).into_iter().flat_map(|entry| entry.parts());
    let of_routine = catalog.routines.by_id(id).into_iter().flat_map(|routine| routine.dependencies());
    of_table.chain(of_type).filter_map(Type::user_defined).map(|ty| ty.oid).chain(of_routine).collect()
}

fn require_create(authority: &Authority<'_>, object: &Securable<'_>) -> Result<()> {
    match object.class {
        _ if is_temporary_schema(object.schema) => authority.require_on_database(Privileges::TEMPORARY),
        ObjectClass::Schema => authority.require_on_database(Privileges::CREATE),
        _ => authority.require_on_schema(object.schema, Privileges::CREATE),
    }
}

/// Removes the entries of dropped objects, columns and schemas, and brings the owners in the others up to date.
fn forget_dropped(access: &mut AccessControl, objects: &BTreeMap<u32, Securable<'_>>, catalog: &Catalog) {
    for id in catalog.access.objects.keys().filter(|id| !is_database_oid(**id)) {
        let Some(object) = objects.get(id) else {
            access.objects.remove(id);
            continue;
        };
        let column = |at: usize| catalog.table_by_id(*id)?.columns.get(at);
        object.entry(access).columns.retain(|at, _| column(*at).is_some_and(|column| !column.dropped));
    }
    for role in access.roles.values_mut() {
        role.defaults.retain(|(schema, _), _| *schema == ANY_SCHEMA || objects.contains_key(schema));
    }
}
