//! Lists and deletes saved messages directly in the cluster, using only the account key.

use rockpool_device::operations::saved::{self, SavedList, SavedView};

use super::line_wrap::wrap_to_terminal;
use super::{Context, print};
use crate::api::{ApiError, DeviceView, KeptView, Marks, MessageView, StatusView};
use crate::client::cluster_of;

/// Inserts the open pool's saved messages into `history` where they are missing.
pub(super) async fn merge_into_history(
    context: &Context,
    open: &StatusView,
    history: &mut Vec<MessageView>,
) -> Result<(), ApiError> {
    for SavedView { id, pool_id, author, device, at_ms, text, whispered_to, .. } in
        saved::list(&cluster_of(&context.home)?).await?.saved
    {
        if pool_id != open.pool_id || history.iter().any(|known| known.id == id) {
            continue;
        }
        let device_id = id.split(':').next().unwrap_or_default().to_owned();
        let from = DeviceView { this_device: device_id == open.me.device_id, device_id, device, author };
        let marks = Box::new(Marks { short_id: print::abbreviate_message_id(&id), whispered_to, ..Marks::default() });
        let place = history.iter().position(|known| known.at_ms > at_ms).unwrap_or(history.len());
        history.insert(place, MessageView { id, from, at_ms, text, retracted: false, gap_before: false, marks });
    }
    Ok(())
}

pub(super) async fn list(context: &Context) -> Result<(), ApiError> {
    context.print(&saved::list(&cluster_of(&context.home)?).await?, |SavedList { saved, unreadable, quota }| {
        for it in saved {
            let id = print::abbreviate_message_id(&it.id);
            let [pool, author, device] = [&it.pool, &it.author, &it.device].map(|name| print::sanitize_line(name));
            let (time, text) = (print::format_local_time(it.at_ms), print::sanitize_multiline(&it.text));
            let labels =
                print::format_message_labels(&Marks { whispered_to: it.whispered_to.clone(), ..Marks::default() });
            say!("{}", wrap_to_terminal(format!("{time} {id}{labels} [{pool}] <{author}, {device}> {text}")));
        }
        for id in unreadable {
            say!("! {id} cannot be decrypted: it was altered, or saved under an earlier key of your account");
        }
        say!("{}", print::format_quota(*quota));
    });
    Ok(())
}

pub(super) async fn delete(context: &Context, typed: &str) -> Result<(), ApiError> {
    // Message ids are unique only within a pool, so the id may have a pool prefix.
    let (in_pool, typed) = typed.split_once('/').unwrap_or(("", typed));
    let quota = saved::delete(&cluster_of(&context.home)?, in_pool, typed).await?;
    context.print(&KeptView::Saved { quota }, |_| say!("Deleted. {}", print::format_quota(quota)));
    Ok(())
}
