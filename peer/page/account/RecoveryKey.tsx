import { onCleanup } from "solid-js";
import { t } from "../i18n";
import { Copyable } from "../ui/Copyable";
import { setUnkept } from "./unkept";

/** The one time that a recovery key is shown. */
export function RecoveryKey(props: { text: string; login: string; onKept(): void }) {
  // The key is not a value of a sentence, which would get invisible direction marks around it.
  const title = t("Rockpool recovery key of {login}", { login: props.login });
  const note = `${title}\n\n${props.text}\n\n${t("Whoever has it can take over the account.")}\n`;
  const file = URL.createObjectURL(new Blob([note], { type: "text/plain" }));
  onCleanup(() => URL.revokeObjectURL(file));
  return (
    <>
      <p>
        {t(
          "If you lose your devices or your password, this key brings your account back. Nobody else can do that for you.",
        )}
      </p>
      <Copyable label={t("Recovery key")} text={props.text} large>
        <a class="button" href={file} download="rockpool-recovery-key.txt">
          {t("Download")}
        </a>
      </Copyable>
      <p class="muted small">
        {t(
          "It is shown only now. Keep it somewhere other than this device, and secret: whoever has it can take over your account.",
        )}
      </p>
      <button class="primary" onClick={() => (setUnkept(""), props.onKept())}>
        {t("I have kept it")}
      </button>
    </>
  );
}
