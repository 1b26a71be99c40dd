//! Owners and access control lists. A user or group is identified by the text of its SID.

use std::fs::File;
use std::io;
use std::os::windows::io::AsHandle;
use std::path::Path;

use windows_permissions::constants::{AceType, SeObjectType, SecurityInformation};
use windows_permissions::{Ace, LocalBox, SecurityDescriptor, wrappers};

use super::win32::{
    DELETE, FILE_APPEND_DATA, FILE_DELETE_CHILD, FILE_READ_DATA, FILE_WRITE_DATA, GENERIC_ALL, GENERIC_READ,
    GENERIC_WRITE, WRITE_DAC, WRITE_OWNER,
};

/// SYSTEM and the administrators, who can take any file as root can, and two placeholders for the owner.
const TRUSTED_SIDS: [&str; 4] = ["S-1-5-18", "S-1-5-32-544", "S-1-3-0", "S-1-3-4"];
/// The rights with which a file can be read or replaced.
const EXPOSING_RIGHTS: u32 = FILE_READ_DATA
    | FILE_WRITE_DATA
    | FILE_APPEND_DATA
    | FILE_DELETE_CHILD
    | DELETE
    | WRITE_DAC
    | WRITE_OWNER
    | GENERIC_ALL
    | GENERIC_WRITE
    | GENERIC_READ;

pub(super) fn own_sid() -> io::Result<String> {
    Ok(windows_permissions::utilities::current_process_sid()?.to_string())
}

pub(super) fn is_trusted(sid: &str, own: &str) -> bool {
    sid == own || TRUSTED_SIDS.contains(&sid)
}

/// Who owns a folder, and who can reach its files.
pub(super) struct FolderAccess {
    pub(super) owner: Option<String>,
    /// `None` without a list, when everybody can.
    pub(super) admitted: Option<Vec<String>>,
}

pub(super) fn folder_access(folder: &Path) -> io::Result<FolderAccess> {
    let wanted = SecurityInformation::Owner | SecurityInformation::Dacl;
    let found = wrappers::GetNamedSecurityInfo(folder, SeObjectType::SE_FILE_OBJECT, wanted)?;
    // `dacl` panics on a null list, which the text form reveals.
    let text = wrappers::ConvertSecurityDescriptorToStringSecurityDescriptor(&found, SecurityInformation::Dacl)?;
    let list = if text.to_string_lossy().contains("NO_ACCESS_CONTROL") { None } else { found.dacl() };
    let admitted = list.map(|list| (0..list.len()).filter_map(|at| admitted_sid(list.get_ace(at)?)).collect());
    Ok(FolderAccess { owner: found.owner().map(ToString::to_string), admitted })
}

fn admitted_sid(entry: &Ace) -> Option<String> {
    let allows = matches!(
        entry.ace_type(),
        AceType::ACCESS_ALLOWED_ACE_TYPE
            | AceType::ACCESS_ALLOWED_CALLBACK_ACE_TYPE
            | AceType::ACCESS_ALLOWED_CALLBACK_OBJECT_ACE_TYPE
            | AceType::ACCESS_ALLOWED_OBJECT_ACE_TYPE
    );
    if allows && entry.mask().bits() & EXPOSING_RIGHTS != 0 { entry.sid().map(ToString::to_string) } else { None }
}

/// Gives a folder, and all that is later created in it, a list with only this user.
pub(super) fn restrict_folder(folder: &Path) -> io::Result<()> {
    let private: LocalBox<SecurityDescriptor> = format!("D:P(A;OICI;FA;;;{})", own_sid()?).parse()?;
    let changed = SecurityInformation::Dacl | SecurityInformation::ProtectedDacl;
    wrappers::SetNamedSecurityInfo(folder, SeObjectType::SE_FILE_OBJECT, changed, None, None, private.dacl(), None)
}

/// Gives a file that was opened with `WRITE_DAC` a list with only this user.
pub(super) fn restrict_file(file: &mut File) -> io::Result<()> {
    let private: LocalBox<SecurityDescriptor> = format!("D:P(A;;FA;;;{})", own_sid()?).parse()?;
    let changed = SecurityInformation::Dacl | SecurityInformation::ProtectedDacl;
    wrappers::SetSecurityInfo(file, SeObjectType::SE_FILE_OBJECT, changed, None, None, private.dacl(), None)
}

/// Returns the SDDL text of a descriptor whose owner is this user, and which admits nobody else.
pub(super) fn owner_only_descriptor() -> io::Result<String> {
    let own = own_sid()?;
    Ok(format!("O:{own}D:P(A;;FA;;;{own})"))
}

/// Returns the owner of a pipe. Only a privileged process can name an owner other than its own user.
pub(super) fn pipe_owner(pipe: &impl AsHandle) -> io::Result<Option<String>> {
    let wanted = SecurityInformation::Owner;
    let found = wrappers::GetSecurityInfo(&pipe.as_handle(), SeObjectType::SE_KERNEL_OBJECT, wanted)?;
    Ok(found.owner().map(ToString::to_string))
}
