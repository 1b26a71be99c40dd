// What several forms ask for, marked so that password managers understand.

import { useApp } from "../context";
import { t } from "../i18n";
import { PASSWORD_CHARS_MIN } from "../shell/limits";
import { Field, VERBATIM } from "../ui/Form";
import { ScanInto } from "../ui/Scanner";

export const LoginName = (props: { hint?: string; value?: string }) => (
  <Field label={t("Login name")} name="login_name" {...VERBATIM} autocomplete="username" {...props} />
);

export const Password = (props: { label: string }) => (
  <Field label={props.label} name="password" type="password" {...VERBATIM} autocomplete="current-password" />
);

export const NewPassword = (props: { label: string }) => (
  <Field
    label={props.label}
    name="new_password"
    type="password"
    {...VERBATIM}
    autocomplete="new-password"
    minlength={PASSWORD_CHARS_MIN}
    hint={t("At least {count} characters. A few words work well.", { count: PASSWORD_CHARS_MIN })}
  />
);

export function DeviceName() {
  const { account, device_name } = useApp().home();
  const hint = t("Others see it beside your name.");
  return <Field label={t("Device name")} name="device_name" value={account?.device_name ?? device_name} hint={hint} />;
}

export const InviteField = () => (
  <>
    <Field label={t("Invite")} name="invite" {...VERBATIM} hint={t("Paste the link that a member gave you.")} />
    <ScanInto field="invite" />
  </>
);

/** What everybody should know who makes a tab their device. */
export const KEYS_IN_BROWSER = t(
  "Your keys and messages live in this browser's storage, not on the server. Clearing this site's data or closing a private window erases them.",
);
