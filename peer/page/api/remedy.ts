// The page's wording of the remedies that errors and warnings carry.

import { t } from "../i18n";
import type { Remedy, WarningView } from "./generated";

export function warningText({ text, cause, remedy }: WarningView): string {
  return cause && remedy ? withAdvice(cause, remedy) : text;
}

export function withAdvice(cause: string, remedy: Remedy): string {
  const text = advice(remedy);
  return text ? `${cause}. ${text}` : cause;
}

function advice({ kind }: Remedy): string | undefined {
  switch (kind) {
    case "log_in":
      return t("Log in again.");
    case "log_out":
      return t("Log out first.");
    case "new_device":
      return t("Start as a new device.");
    case "link_device":
      return t("Link this device, or use your recovery key.");
    case "restart_link":
      return t("Begin again on the new device.");
    case "revoke_device":
      return t("If that was not you, revoke it and change your password, under Account.");
    case "verify_contact":
      return t("Compare words with them, under People.");
    case "recipient_log_in":
      return t("If their device was upgraded from the first release, they must log in on it once.");
    case "open_pool":
      return t("Open the pool again.");
    case "leave_pool":
      return t("You can leave the pool under Settings.");
    case "upgrade_pool":
      return t("Its owner can upgrade it.");
    case "confirm_upgrade":
      return t("Ask them whether it is true.");
    case "resume_pool":
      return t("See the note at the top of the pool.");
    case "wait_for_cluster":
      return t("Try again when it is back.");
    case "restart_daemon":
      return t('An older Rockpool has this pool open. Run "rockpool close", then open it again here.');
    case "delete_saved":
      return t("Make room under Saved.");
    case "propose_announcement":
      return t("You can put it to a vote.");
    case "discard_download":
      return t("Delete the download, then start it again.");
    // The page already shows what these point to, or has no equivalent.
    case "add_server":
    case "send_as_file":
    case "offer_in_place":
    case "check_connection":
    case "check_history":
    case "check_members":
    case "check_saved":
    case "check_proposals":
    case "check_reports":
    case "check_usage":
    case "unknown":
      return undefined;
    default:
      kind satisfies never;
      return undefined;
  }
}
