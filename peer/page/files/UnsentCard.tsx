// Files that were picked or recorded, and neither shared nor discarded.

import { type JSX, Show } from "solid-js";
import { t } from "../i18n";
import { sentence } from "../ui/sentence";
import type { Attachment } from "../unsent/attachments";
import { Name, plain } from "./parts";

export const UnsentCard = (props: { of: Attachment; onContinue(): void; onDiscard(): void }): JSX.Element => (
  <div
    class="files-card"
    classList={{ "files-whispered": !!props.of.to }}
    role="group"
    aria-label={`${t("Not sent:")} ${plain(props.of.name)}`}
  >
    <div class="files-head">
      <span class="grow">
        <strong>{t("Not sent:")}</strong> <Name of={props.of.name} />
      </span>
      <button class="small" onClick={() => props.onContinue()}>
        {t("Continue")}
      </button>
      <button class="small" onClick={() => props.onDiscard()}>
        {t("Discard")}
      </button>
    </div>
    <Show when={props.of.caption}>
      <p class="small" dir="auto">
        {props.of.caption}
      </p>
    </Show>
    <Show when={props.of.failure}>
      <p class="small bad" role="alert" dir="auto">
        {sentence(props.of.failure)}
      </p>
    </Show>
  </div>
);
