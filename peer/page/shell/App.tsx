// The `App` context: what the device knows of itself, toasts and questions.

import { Show, createEffect, createSignal } from "solid-js";
import { ApiError, type HomeView } from "../api";
import { AppContext, type App as Context } from "../context";
import { DesktopLinks } from "../desktop/Links";
import type { Device } from "../device";
import { t } from "../i18n";
import { Dialog } from "../ui/Dialog";
import { sentence } from "../ui/sentence";
import { clearJournal } from "../unsent/store";
import { Welcome } from "../welcome/Welcome";
import { unlessSame } from "./follow";
import { Frame } from "./Frame";
import { createToasts } from "./Toasts";

type Question = { text: string; deed: string; answer(yes: boolean): void };

export function App(props: { device: Device; home: HomeView }) {
  const [home, setHome] = createSignal(props.home, unlessSame);
  const [question, setQuestion] = createSignal<Question>();
  const { shelf, toast } = createToasts();

  const app: Context = {
    device: props.device,
    home,
    refresh: async () => void (await app.attempt(props.device.ask("home", {}).then(setHome))),
    notify: (text) => toast(text),
    attempt: (work) =>
      work.catch((error) => {
        const cancelled = error instanceof ApiError ? error.code === "cancelled" : error?.name === "AbortError";
        if (!cancelled) toast(sentence(error), true);
        return undefined;
      }),
    confirm: (text, deed) =>
      new Promise((resolve) => {
        question()?.answer(false);
        setQuestion({ text, deed, answer: (yes) => (setQuestion(), resolve(yes)) });
      }),
  };

  if (props.device.homeWhileStarting) void app.refresh();
  // Logging out removes unsent input. A command may have logged out while no page was open.
  createEffect((mayHaveInput) => {
    if (home().account || !mayHaveInput) return !!home().account;
    clearJournal();
    void app.attempt(props.device.unsent.clear());
    return false;
  }, !props.home.tab);

  return (
    <AppContext.Provider value={app}>
      <div>
        <Welcome Inside={Frame} />
      </div>
      <Show when={question()} keyed>
        {({ text, deed, answer }) => (
          <Dialog title={t("Are you sure?")} onClose={() => answer(false)}>
            <p id="question">{text}</p>
            <div class="row shell-answers">
              <button autofocus aria-describedby="question" onClick={() => answer(false)}>
                {t("Cancel")}
              </button>
              <button class="primary" onClick={() => answer(true)}>
                {deed}
              </button>
            </div>
          </Dialog>
        )}
      </Show>
      <DesktopLinks />
      {shelf}
    </AppContext.Provider>
  );
}
