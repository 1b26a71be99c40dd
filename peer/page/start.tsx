// From an empty document to the page, whatever device is behind it.

import "../../proto/pages/base.css";
import "./ui/ui.css";
import "./shell/shell.css";
import { ErrorBoundary, Show } from "solid-js";
import { render } from "solid-js/web";
import { ApiError } from "./api";
import type { Device } from "./device";
import { t } from "./i18n";
import { applyLanguage } from "./i18n/language";
import { App } from "./shell/App";
import { otherTab } from "./shell/host";
import { followAddress, invite } from "./shell/route";
import { LoadProgress, OpenElsewhere } from "./shell/Starting";
import { applyTheme } from "./shell/theme";
import { Copyable } from "./ui/Copyable";
import { Cover } from "./ui/Cover";
import { Waiting } from "./ui/Loaded";
import { capital, sentence } from "./ui/sentence";

/** Renders into the body. `connect` is called anew for every "Try again". */
export function start(connect: () => Promise<Device>) {
  let clear = () => {};
  const show: (screen: Parameters<typeof render>[0]) => void = (screen) => {
    clear();
    document.title = "Rockpool";
    clear = render(screen, document.body);
  };
  const Stopped = (props: { title: string; why: unknown }) => (
    <Cover title={props.title}>
      {/* As it was said: what brings a device back may well be a command. */}
      <p role="alert" dir="auto">
        {props.why instanceof ApiError && props.why.terminalMessage
          ? capital(props.why.terminalMessage)
          : sentence(props.why)}
      </p>
      <Show when={invite()}>
        <p class="muted">{t("On another device, you can paste your invite under “Add a pool”.")}</p>
        <Copyable label={t("Your invite")} text={invite()!} />
      </Show>
      <button class="primary" onClick={begin}>
        {t("Try again")}
      </button>
    </Cover>
  );

  function stop(title: string, why: unknown) {
    const isElsewhere = !!otherTab();
    show(() => (isElsewhere ? <OpenElsewhere restart={begin} /> : <Stopped title={title} why={why} />));
  }

  async function begin() {
    show(() => (
      <Show when={!otherTab()} fallback={<OpenElsewhere />}>
        <Cover title={t("One moment")}>
          <Waiting>{t("Starting Rockpool…")}</Waiting>
          <LoadProgress />
        </Cover>
      </Show>
    ));
    try {
      const device = await connect();
      const home = device.homeWhileStarting ?? (await device.ask("home", {}));
      show(() => (
        <ErrorBoundary fallback={(error) => <Broken error={error} />}>
          <App device={device} home={home} />
        </ErrorBoundary>
      ));
      const why = await device.lost;
      stop(t("Rockpool has stopped"), why);
    } catch (error) {
      stop(t("Rockpool could not start"), error);
    }
  }

  applyLanguage();
  applyTheme();
  followAddress();
  void begin();
}

function Broken(props: { error: unknown }) {
  reportError(props.error);
  return (
    <Cover title={t("Something went wrong")}>
      <p role="alert" dir="auto">
        {sentence(props.error)}
      </p>
      <button class="primary" onClick={() => location.reload()}>
        {t("Reload the page")}
      </button>
    </Cover>
  );
}
