//! The `picture` command, which sets the account's or a pool's picture.

use std::path::{Path, PathBuf};

use clap::Args;
use rockpool_device::operations::pictures;
use rockpool_proto::PoolId;
use serde_json::json;

use super::known_pools::{find_pool, id_bytes};
use super::{Context, paths, print};
use crate::api::{ApiError, ErrorCode};
use crate::client::cluster_of;

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool picture me.jpg\n  rockpool picture reef.jpg --pool reef\n  rockpool picture --remove"
)]
pub(super) struct PictureArgs {
    /// A JPEG of at most 512 by 512 pixels and 32 KiB
    #[arg(value_parser = paths::value_parser(), required_unless_present = "remove")]
    file: Option<PathBuf>,
    /// Remove the picture
    #[arg(long, conflicts_with = "file")]
    remove: bool,
    /// Change this pool's picture instead of yours (owners)
    // In the chat, an argument whose id is `pool` defaults to the open pool.
    #[arg(long = "pool", value_name = "POOL")]
    of_pool: Option<String>,
}

pub(super) async fn run(context: &Context, args: PictureArgs) -> Result<(), ApiError> {
    let jpeg = args.file.as_deref().map(read).transpose()?;
    let cluster = cluster_of(&context.home)?;
    let pool = match &args.of_pool {
        Some(pool) => Some(PoolId(id_bytes(&find_pool(&cluster, pool).await?)?)),
        None => None,
    };
    pictures::set(&cluster, pool, jpeg.as_deref()).await?;
    let done =
        if args.remove { "The picture is removed" } else { "The picture is set. The cluster's operator can see it" };
    context.print(&json!({ "has_picture": !args.remove }), |_| say!("{done}"));
    Ok(())
}

fn read(path: &Path) -> Result<Vec<u8>, ApiError> {
    match rockpool_text::read_file(path) {
        Ok(bytes) => Ok(bytes.to_vec()),
        // The file is too large.
        Err(error) if error.kind() == std::io::ErrorKind::Other => Err(pictures::unfit_picture_error()),
        Err(error) => {
            Err(ApiError::new(ErrorCode::Invalid, format!("cannot read {}: {error}", print::format_path(path))))
        }
    }
}
