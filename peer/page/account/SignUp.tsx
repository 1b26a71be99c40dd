import { Show } from "solid-js";
import type { Calls } from "../api";
import { useApp } from "../context";
import { t } from "../i18n";
import { type Entered, Field, Form } from "../ui/Form";
import { LoginName, NewPassword } from "./fields";
import { setUnkept } from "./unkept";
import { tellingWarnings } from "./warnings";

export type SignedUp = Calls["sign_up"][1] & { login: string };

/** Makes an account: of nothing, or of a guest, who keeps name, device and pools. */
export function SignUp(props: { invite?: string; onDone(made: SignedUp): unknown }) {
  const { device, home, notify } = useApp();
  const guest = home().account;
  async function signUp(entered: Entered) {
    const login = entered.login_name.trim();
    const fields = {
      login_name: login,
      display_name: guest?.display_name ?? (entered.display_name.trim() || login),
      password: entered.new_password,
      device_name: (guest ?? home()).device_name,
      invite: props.invite,
    };
    // Before asking: a reload may come between the answer and the person.
    setUnkept(login.toLowerCase());
    const made = await device.ask("sign_up", fields, tellingWarnings(notify));
    if (!made.recovery_key) notify(t("You have no recovery key yet. Make one under Account."));
    await props.onDone({ ...made, login });
  }
  return (
    <Form deed={t("Create account")} onSubmit={signUp}>
      <LoginName hint={t("One word, without spaces. It can't be changed. Others mention you by it.")} />
      <NewPassword label={t("Password")} />
      <Show when={!guest}>
        <Field
          label={t("Display name (optional)")}
          name="display_name"
          required={false}
          autocomplete="name"
          dir="auto"
        />
      </Show>
    </Form>
  );
}
