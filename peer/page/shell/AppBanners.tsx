// Banners about the app itself, whichever pool is open.

import { type JSX, Match, Switch, createSignal } from "solid-js";
import { useApp } from "../context";
import { t } from "../i18n";
import { declineNotifications, enableNotifications, shouldOfferNotifications } from "../notifications/settings";
import { update } from "./host";
import { STORAGE_WARNING, hasSeenStorageWarning, isPersistent, markStorageWarningSeen } from "./install";

/** Shows one at a time, since a phone has room for no more. */
export function AppBanners(): JSX.Element {
  const { home } = useApp();
  const [postponed, setPostponed] = createSignal<object>();
  const seen = () => markStorageWarningSeen("yes");
  return (
    <div class="shell-banners" aria-live="polite">
      <Switch>
        <Match when={update() && update() !== postponed()}>
          <p class="note row">
            <span class="grow">{t("A new version is ready.")}</span>
            <button class="primary" onClick={() => update()?.apply()}>
              {t("Reload")}
            </button>
            <button class="quiet" onClick={() => setPostponed(update())}>
              {t("Later")}
            </button>
          </p>
        </Match>
        <Match when={isPersistent() === false && !home().account?.guest && !hasSeenStorageWarning()}>
          <p class="note warn row">
            <span class="grow">
              {STORAGE_WARNING}{" "}
              <a href="#/preferences" onClick={seen}>
                {t("Protect them")}
              </a>
            </span>
            <button class="quiet" onClick={seen}>
              {t("Understood")}
            </button>
          </p>
        </Match>
        <Match when={shouldOfferNotifications()}>
          <p class="note row">
            <span class="grow">{t("Get a notification next time?")}</span>
            <button class="primary" onClick={enableNotifications}>
              {t("Turn on")}
            </button>
            <button class="quiet" onClick={declineNotifications}>
              {t("No, thanks")}
            </button>
          </p>
        </Match>
      </Switch>
    </div>
  );
}
