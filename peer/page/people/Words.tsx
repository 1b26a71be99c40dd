import { For, createResource } from "solid-js";
import type { MemberView } from "../api";
import { useApp, usePool } from "../context";
import { t } from "../i18n";
import { Form } from "../ui/Form";
import { Loaded } from "../ui/Loaded";
import { Qr } from "../ui/Qr";
import { Scanner } from "../ui/Scanner";

/** Two people's keys as words. What is verified is the key that was shown, whatever has come since. */
export function Words(props: { member: MemberView; onDone(): void }) {
  const [{ device, attempt }, pool] = [useApp(), usePool()];
  const whom = { pool: pool.id, account: props.member.account_id };
  const [words, { refetch }] = createResource(() => device.ask("words", whom));
  const verify = (key: string) =>
    device
      .ask("verify", { ...whom, key })
      .then(pool.refreshMembers)
      .then(props.onDone);
  async function compare(scanned: string, shown: { qr: string; key: string }) {
    if (scanned !== shown.qr) throw new Error(t("That code differs from yours. Is it the one that they show for you?"));
    await verify(shown.key);
  }
  const list = (title: string, all: string[]) => (
    <div class="field">
      <h3>{title}</h3>
      <ol class="people-words" aria-label={title} translate="no" dir="ltr">
        <For each={all}>{(word) => <li>{word}</li>}</For>
      </ol>
    </div>
  );
  return (
    <Loaded from={words} retry={refetch}>
      {(words) => (
        <Form deed={t("They are the same")} onSubmit={() => verify(words().key)}>
          <p>
            {t("Meet or call, and both open this for each other. If you see the same words, nobody is between you.")}
          </p>
          {list(t("Your words"), words().mine)}
          {list(t("Words of @{login}", { login: props.member.login_name }), words().theirs)}
          <details class="people-code">
            <summary>{t("As a QR code")}</summary>
            <Qr text={words().qr} label={t("Both keys as a QR code")} />
          </details>
          <Scanner onText={(text) => attempt(compare(text, words()))} />
          <p class="muted small">{t("If they differ, this member is not who you think. Tell the pool's owner.")}</p>
        </Form>
      )}
    </Loaded>
  );
}
