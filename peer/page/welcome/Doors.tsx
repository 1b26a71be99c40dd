// The ways in, one screen each, and how one leads to another.

import { type JSX, type ParentProps, Show, createComputed, createMemo, createSignal } from "solid-js";
import { Dynamic } from "solid-js/web";
import { Anew } from "../account/Anew";
import { InviteField, KEYS_IN_BROWSER } from "../account/fields";
import { PasskeyLogIn } from "../account/Passkeys";
import { SignUp, type SignedUp } from "../account/SignUp";
import type { KnownPool } from "../api";
import { useApp } from "../context";
import { t } from "../i18n";
import { Invitation, createInviteCheck } from "../pools/Invitation";
import { needsAccount } from "../shell/inviteLinks";
import { go, holdInvite, invite } from "../shell/route";
import { type LoginEnd, rememberPool } from "../shell/session";
import { LoadProgress } from "../shell/Starting";
import { Cover } from "../ui/Cover";
import { Form } from "../ui/Form";
import { Waiting } from "../ui/Loaded";
import { sentence } from "../ui/sentence";
import { hasBeenHere } from "./returning";
import { ClusterForm, GuestForm, LinkForm, LogInForm, RecoverForm } from "./forms";
import { LanguageChoice } from "../i18n/LanguageChoice";

type Door =
  | "signUp"
  | "guest"
  | "paste"
  | "logIn"
  | "noKey"
  | "link"
  | "recover"
  | "cluster"
  | "anew"
  | "revoked"
  | "stayOver"
  | "checking"
  | "badInvite";

export function Doors(props: { ended?: LoginEnd; onChanged(made?: SignedUp): Promise<void> }) {
  const { device, home, attempt } = useApp();
  const wasGuest = home().account?.guest;
  const check = createInviteCheck();
  function first(): Door {
    if (props.ended && wasGuest) return "stayOver";
    if (props.ended) return props.ended.revoked ? "revoked" : "logIn";
    if (home().account) return "noKey";
    if (invite() && !check()) return "checking";
    if (check()?.problem) return "badInvite";
    if (invite() && (check()?.preview?.admits_guests ?? !needsAccount(invite()!))) return "guest";
    return hasBeenHere() ? "logIn" : "signUp";
  }
  const [door, setDoor] = createSignal(first());
  // An invite that is used up must not show another door for the moment until the device says that we are in.
  const [through, setThrough] = createSignal(false);
  // A memo, so that a door that the user has chosen stays when the device finishes starting.
  const firstDoor = createMemo(first);
  createComputed(() => through() || setDoor(firstDoor()));

  const done = () => props.onChanged();
  const logOut = () => attempt(device.ask("log_out", {}).finally(done));
  function joined(pool: KnownPool | null, made?: SignedUp) {
    setThrough(true);
    if (pool) rememberPool(pool.pool_id);
    // An operator's invite leads to no pool, and is used up by the sign-up.
    if (pool || made) holdInvite(undefined);
    go("talk");
    return props.onChanged(made).finally(() => setThrough(false));
  }

  const To = (to: ParentProps<{ door: Door }>) => <button onClick={() => setDoor(to.door)}>{to.children}</button>;
  const Screen = (screen: ParentProps<{ title: string; about?: string; others?: JSX.Element }>) => (
    <Cover title={screen.title}>
      <Invitation of={check()?.preview} />
      <Show when={screen.about}>
        <p class="muted">{screen.about}</p>
      </Show>
      {screen.children}
      <div class="welcome-others">
        {screen.others ?? <To door={first()}>{t("Back")}</To>}
        <Show when={hasBeenHere() && door() !== "anew"}>
          <To door="anew">{t("Start as a new device")}</To>
        </Show>
      </div>
      <LoadProgress />
      <Show when={home().tab}>
        <p class="muted small welcome-foot">{KEYS_IN_BROWSER}</p>
      </Show>
      <Show when={!home().tab && !home().account && door() !== "cluster"}>
        <p class="muted small welcome-foot welcome-others">
          {t("Server: {address}", { address: home().server?.split("/")[2] })} <To door="cluster">{t("Change")}</To>
        </p>
      </Show>
      <LanguageChoice />
    </Cover>
  );

  const screens: Record<Door, () => JSX.Element> = {
    signUp: () => (
      <Screen
        title={t("Create your account")}
        about={
          invite() && check()?.preview?.members !== 0
            ? t("Then you are in the pool that you were invited to.")
            : t(
                "Talk and share files straight between your devices and your friends', encrypted end to end. No email, no phone number.",
              )
        }
        others={
          <>
            <To door="logIn">{t("I have an account")}</To>
            <To door="paste">{invite() ? t("I have another invite") : t("I have an invite")}</To>
          </>
        }
      >
        <SignUp invite={invite()} onDone={(made) => joined(made.pool, made)} />
      </Screen>
    ),
    guest: () => (
      <Screen
        title={t("You are invited")}
        about={t(
          "A pool is a private place to talk and share files. Come in as a guest for a day; you can make an account later and stay.",
        )}
        others={
          <>
            <To door="signUp">{t("Sign up instead")}</To>
            <To door="logIn">{t("I have an account")}</To>
            <button onClick={() => holdInvite(undefined)}>{t("Not now")}</button>
          </>
        }
      >
        <GuestForm invite={invite()!} onDone={joined} />
      </Screen>
    ),
    checking: () => (
      <Cover title={t("One moment")}>
        <Waiting>{t("Checking the invite…")}</Waiting>
        <LoadProgress />
      </Cover>
    ),
    badInvite: () => (
      <Screen
        title={t("This invite does not work")}
        others={
          <>
            <To door="paste">{t("I have another invite")}</To>
            <To door="logIn">{t("I have an account")}</To>
            <button onClick={() => holdInvite(undefined)}>{t("Go on without it")}</button>
          </>
        }
      >
        <p class="note bad" role="alert" dir="auto">
          {check()?.problem}
        </p>
      </Screen>
    ),
    paste: () => (
      <Screen title={t("Use an invite")}>
        <Form deed={t("Continue")} onSubmit={(entered) => (holdInvite(entered.invite.trim()), setDoor(first()))}>
          <InviteField />
        </Form>
      </Screen>
    ),
    logIn: () => (
      <Screen
        title={t("Welcome back")}
        others={
          <>
            <To door="link">{t("Link this device")}</To>
            <To door="recover">{t("Use my recovery key")}</To>
            <Show when={!home().account}>
              <To door="signUp">{t("Sign up instead")}</To>
            </Show>
          </>
        }
      >
        <Show when={props.ended}>
          <p class="note warn" role="alert" dir="auto">
            {sentence(props.ended?.text)}
          </p>
        </Show>
        <LogInForm onDone={done} />
        <PasskeyLogIn onDone={done} />
      </Screen>
    ),
    noKey: () => (
      <Screen
        title={t("This device needs your key")}
        about={t(
          "You are logged in, but your pools open only with your account's key. The server never has it, so neither a password nor a passkey can bring it. One of your other devices can, or your recovery key.",
        )}
        others={<button onClick={logOut}>{t("Log out")}</button>}
      >
        <button class="primary" onClick={() => setDoor("link")}>
          {t("Link this device")}
        </button>
        <To door="recover">{t("Use my recovery key")}</To>
      </Screen>
    ),
    link: () => (
      <Screen
        title={t("Link this device")}
        about={t("A device that you use already lets this one in. Have it at hand.")}
      >
        <LinkForm onDone={done} />
      </Screen>
    ),
    recover: () => (
      <Screen title={t("Recover your account")} about={t("This sets a new password and logs your other devices out.")}>
        <RecoverForm onDone={done} />
      </Screen>
    ),
    cluster: () => (
      <Screen title={t("Use another server")}>
        <ClusterForm onDone={() => done().then(() => setDoor(first()))} />
      </Screen>
    ),
    anew: () => (
      <Screen
        title={t("Start as a new device")}
        about={t("A device belongs to one account for good, and a revoked one stays revoked.")}
      >
        <Anew />
      </Screen>
    ),
    revoked: () => (
      <Cover title={t("This device was revoked")}>
        <p class="muted">
          {t("It is cut off from your account for good. A new one can be linked, or use your recovery key.")}
        </p>
        <Anew />
      </Cover>
    ),
    stayOver: () => (
      <Cover title={t("Your visit is over")}>
        <p class="muted">{t("Guests stay for a day. Coming back takes a new invite and a new device.")}</p>
        <Anew />
      </Cover>
    ),
  };
  return <Dynamic component={screens[door()]} />;
}
