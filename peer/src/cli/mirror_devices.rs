//! The further devices of `mirror --own-device`, whose homes are inside this one's.

use rockpool_device::operations::account::further_device_suffix;
use rockpool_device::operations::pools::ensure_trusted;
use rockpool_proto::PoolId;
use rockpool_proto::limits::DISPLAY_NAME_CHARS_MAX;

use super::known_pools::{find_pool, id_bytes};
use super::mirror::MirrorArgs;
use super::print;
use crate::api::{ApiError, ErrorCode};
use crate::client::cluster_of;
use crate::home::HomeFolder;

fn homes(main: &HomeFolder) -> Vec<HomeFolder> {
    let entries = main.further_devices_path().read_dir().into_iter().flatten().flatten();
    entries.filter_map(|entry| HomeFolder::open(Some(&entry.path())).ok()).collect()
}

/// Names the further devices, of one pool or of all, after a command that has ended something for this device alone.
pub(super) fn warn_of_remaining(main: &HomeFolder, pool: Option<PoolId>) {
    for home in homes(main) {
        if let Ok(Some(session)) = home.session()
            && pool.is_none_or(|pool| home.root().ends_with(pool.to_string()))
        {
            let (name, path) = (print::sanitize_line(&session.device_name), print::format_path(home.root()));
            note!(
                "Warning: your device {name} keeps its own login, keys and history. Do the same there, with --home {path}"
            );
        }
    }
}

/// Returns the home of the further device that mirrors the pool, and links that if it is asked for.
pub(super) async fn find_or_link(main: &HomeFolder, args: &MirrorArgs) -> Result<Option<HomeFolder>, ApiError> {
    let folder = main.further_devices_path();
    if !args.own_device && !folder.is_dir() {
        return Ok(None);
    }
    let cluster = cluster_of(main)?;
    let Ok(pool) = find_pool(&cluster, &args.pool).await else {
        // The files outlast the membership.
        for home in homes(main) {
            if super::stored_pools::find_stored(&home, &args.pool).await.is_ok() {
                return Ok(Some(home));
            }
        }
        return Ok(None);
    };
    let id = PoolId(id_bytes(&pool)?);
    let path = folder.join(id.to_string());
    if !args.own_device && !path.is_dir() {
        return Ok(None);
    }
    let (home, invalid) = (HomeFolder::open(Some(&path))?, |text| Err(ApiError::new(ErrorCode::Invalid, text)));
    match (home.revoked_device()?, home.session()?) {
        (None, Some(_)) => Ok(Some(home)),
        _ if !args.own_device => {
            note!(
                "Warning: an earlier device for this pool has left its history and files in {}",
                print::format_path(&path)
            );
            Ok(None)
        }
        (Some(_), _) => invalid(format!(
            "this pool's earlier device is revoked. Delete its home first: {}",
            print::format_path(&path)
        )),
        _ if main.mirror_limit(id)?.is_some() => {
            invalid("this device mirrors the pool already. End that first with --off".into())
        }
        _ => {
            ensure_trusted(&cluster, &pool, false).await?;
            let suffix = further_device_suffix(&main.must_session()?.device_id);
            let name = String::from_iter(pool.name.chars().take(DISPLAY_NAME_CHARS_MAX - suffix.len())) + &suffix;
            super::account::linking::link_local_device(&cluster, &home, &name).await.map(|()| Some(home))
        }
    }
}
