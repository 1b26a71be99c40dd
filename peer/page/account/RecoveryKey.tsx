import { onCleanup } from "solid-js";
import { Copyable } from "../ui/Copyable";
import { setUnkept } from "./unkept";

/** The one time that a recovery key is shown. */
export function RecoveryKey(props: { text: string; login: string; onKept(): void }) {
  const note = `Rockpool recovery key of ${props.login}\n\n${props.text}\n\nWhoever has it can take over the account.\n`;
  const file = URL.createObjectURL(new Blob([note], { type: "text/plain" }));
  onCleanup(() => URL.revokeObjectURL(file));
  return (
    <>
      <p>
        If you lose your devices or your password, this key brings your account back. Nobody else can do that for you.
      </p>
      <Copyable label="Recovery key" text={props.text} large>
        <a class="button" href={file} download="rockpool-recovery-key.txt">
          Download
        </a>
      </Copyable>
      <p class="muted small">
        It is shown only now. Keep it somewhere other than this device, and secret: whoever has it can take over your
        account.
      </p>
      <button class="primary" onClick={() => (setUnkept(""), props.onKept())}>
        I have kept it
      </button>
    </>
  );
}
