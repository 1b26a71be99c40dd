// The first page: what people need of a server, each with its state and what to do about it.

import { type JSX, type ParentProps, Show } from "solid-js";
import { moment } from "../../proto/pages/format";
import { type Cluster, type Overview, type UserAccess, command, sentence } from "./api";
import { duration } from "./figures";
import { InviteButton } from "./Invite";
import { Copyable, Panel } from "./parts";
import { Policy, SignUpChoice } from "./Policy";

/** Whether all is well, and the sentence that says so. */
type State = [boolean, string];

const isLoopback = (url: string): boolean => /^\w+:\/\/(localhost|127[.\d]+|\[::1\])[:/]/.test(url);

const SOURCES: Record<string, string> = {
  acme: "It is renewed automatically",
  lan: "It comes from this node’s own CA, which each phone must trust once",
  files: "It comes from your files",
};

const SIGN_UPS: Record<string, string> = {
  open: "Anybody who can reach this node can create an account.",
  invited: "People need an invite, from you or from a member of a pool.",
  closed: "Nobody can create an account.",
};

function addressState({ web_url }: UserAccess): State {
  if (!web_url) return [false, "This node serves no browsers."];
  return isLoopback(web_url)
    ? [false, "It works on the node’s own machine only, so no phone can join."]
    : [true, "It is not secret."];
}

function certificateState({ certificate }: UserAccess, nowSeconds: number): State {
  if (!certificate || certificate.source === "none") return [false, "There is none, and phones need one."];
  if (certificate.source === "proxy") return [true, "The reverse proxy has it."];
  if (certificate.problem) return [false, sentence(`The last attempt to get one failed: ${certificate.problem}`)];
  if (certificate.expires_at_s <= nowSeconds)
    return [false, certificate.expires_at_s ? "It has expired." : "There is none yet."];
  return [true, `${SOURCES[certificate.source]}. Valid until ${moment(certificate.expires_at_s * 1000)}.`];
}

function relayState({ relays, is_relay_used_up, stun, turn }: UserAccess): State {
  if (is_relay_used_up)
    return [false, "This node’s daily allowance is used up, so files stall. Raise it under Policy."];
  if (relays) return [true, "On. It passes encrypted traffic between devices that can’t reach each other."];
  if (turn) return [true, "Devices use your own TURN server."];
  return [
    false,
    stun
      ? "Off, so devices behind strict NATs can’t reach each other."
      : "Off, and without STUN, so devices in different networks can rarely reach each other.",
  ];
}

function backupState({ backup_schedule: schedule, external_store, figures }: Cluster, nowSeconds: number): State {
  if (external_store) return [true, "The data is in your database. Back it up with that database’s tools."];
  if (!schedule) return [false, "None is scheduled. If the disk fails, all accounts are lost."];
  if (schedule.errors.length) return [false, sentence(`Backups fail: ${schedule.errors[0]}`)];
  const latest = figures.rockpool_backup_schedule_restorable_timestamp_seconds;
  return latest
    ? [true, `The latest went to ${schedule.destination}, ${duration(nowSeconds - latest)} ago.`]
    : [false, "None has finished yet."];
}

function Item(props: ParentProps<{ title: string; state: State; fix?: string }>): JSX.Element {
  const badge = (): JSX.Element =>
    props.state[0] ? <span class="badge good">fine</span> : <span class="badge bad">look at this</span>;
  return (
    <Panel title={props.title} tools={badge()}>
      <p>{props.state[1]}</p>
      {props.children}
      <Show when={props.fix}>
        {(fix) => (
          <details open={!props.state[0]}>
            <summary class="small">To change it, run this on the node’s host</summary>
            <Copyable name={`Command to change the ${props.title.toLowerCase()}`} text={fix()} />
          </details>
        )}
      </Show>
    </Panel>
  );
}

export function Home(props: { overview: Overview; cluster: Cluster }): JSX.Element {
  const access = (): UserAccess => props.cluster.user_access;
  const now = (): number => props.overview.now_us / 1e6;
  const setup = (flags = ""): string => command(props.cluster, `setup${flags}`);
  const signUps = (): State => [
    access().sign_ups !== "open" || !access().is_public,
    SIGN_UPS[access().sign_ups] ?? "Unknown.",
  ];
  return (
    <>
      <div class="home">
        <Item title="Address" state={addressState(access())} fix={setup()}>
          <Show when={access().web_url}>{(url) => <Copyable name="Address for browsers" text={url()} />}</Show>
          <Copyable name="Address for the program" text={access().address} />
        </Item>
        <Item title="Sign-ups" state={signUps()}>
          <SignUpChoice inForce={access().sign_ups} />
          <InviteButton />
        </Item>
        <Item title="Certificate" state={certificateState(access(), now())} fix={setup()} />
        <Item
          title="Relay"
          state={relayState(access())}
          fix={setup(access().relays ? " --relay off" : " --relay on")}
        />
        <Item
          title="Backup"
          state={backupState(props.cluster, now())}
          fix={props.cluster.external_store ? undefined : setup(" --backup-to FOLDER")}
        />
      </div>
      <Policy />
    </>
  );
}
