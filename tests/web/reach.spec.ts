// What is said when a member cannot be reached, or only by a relay, and a pool's refusal of relays.

import { join } from "node:path";
import type { Native } from "./programs";
import { invite, own, press, visitAsGuest } from "./steps";
import { digest, generate, guestLink, serve, share } from "./tabs";
import { type World, expect, inspect, message, say, section, test } from "./world";

/** Brings the guest Gus into the pool, in a tab that runs `prepare` first. */
async function guest(world: World, owner: Native, prepare: () => void) {
  const page = await world.visit("about:blank");
  await page.addInitScript(prepare);
  await page.goto(await guestLink(world, owner));
  await visitAsGuest(page, "Gus");
  return page;
}

/** Leaves the browser without any path, and without a service worker. */
function restrictBrowser() {
  window.RTCPeerConnection = class extends RTCPeerConnection {
    constructor() {
      super({ iceTransportPolicy: "relay" });
    }
  };
  navigator.serviceWorker.register = () => Promise.reject(new Error("untrusted certificate"));
}

/** Makes the browser report each path as relayed. */
function pretendRelay() {
  window.RTCPeerConnection = class extends RTCPeerConnection {
    override async getStats() {
      const entries = [...(await super.getStats()).entries()] as [string, object][];
      return new Map(entries.map(([id, it]) => [id, { ...it, candidateType: "relay" }]));
    }
  };
}

test("both ends say that they cannot reach each other, why, and what helps", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  const page = await guest(world, ann, restrictBrowser);
  await ann.daemon!.says(/(can't reach Gus.*no STUN or relay.*rockpool-node setup)/);
  await expect(page.getByText(/Can't reach .*Ann.*no STUN or relay.*rockpool-node setup/)).toBeVisible();
  await expect(page.getByText("Online:")).toHaveCount(0);
  const problem = { kind: "unreachable", unreachable: [{ obstacle: "no_servers" }] };
  expect(await ann.run("status")).toMatchObject({ connecting: [], problem });
  await expect(ann.run("doctor")).rejects.toThrow(/not met: .*member/);
  await inspect(page, "unreachable");

  await own(page, "Connection check");
  await expect(page.getByText("This device lacks something")).toBeVisible();
  await own(page, "Preferences");
  await expect(page.getByText("the app needs the server to start")).toBeVisible();
});

test("a relayed link shows as such, and closes when an owner refuses relays", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  const [tab, page] = [await guest(world, ann, pretendRelay), await world.pageOf(ann)];
  await expect(tab.getByText(/By a relay: .*Ann/)).toBeVisible();
  await say(tab, "hello");
  await expect(message(page, "hello")).toBeVisible();
  await invite(page, { meanwhile: () => expect(page.getByText("on this machine only")).toBeVisible() });

  await section(page, "Settings");
  await page.getByLabel("Relay servers").selectOption("false");
  await press(page, "Save settings");
  await expect(tab.getByText("This pool now refuses relay servers")).toBeVisible();
  await ann.daemon!.says(/"event":"(unlinked)"/);
  await expect(tab.getByText("By a relay")).toHaveCount(0);
  expect(await ann.run("pool", "show", "reef")).toMatchObject({ relay: false });
  expect(await ann.run("pool", "settings", "reef", "--relay", "on")).toMatchObject({ relay: true });
  await ann.daemon!.says(/(now allows relay servers)/);
});

test("without any WebRTC path, messages and files go through the node's relay until the pool refuses", async ({
  world,
}) => {
  await serve(world, "--relay", "on");
  const [ann] = await world.pool("ann");
  const tab = await guest(world, ann, restrictBrowser);
  await expect(tab.getByText(/By a relay: .*Ann/)).toBeVisible();
  await ann.run("say", "hello");
  await expect(message(tab, "hello")).toBeVisible();
  const file = await generate(join(world.folder, "tide.bin"), 3);
  await ann.run("get", await share(tab, file, ann), "--to", join(world.folder, "in"), "--yes");
  expect(await digest(join(world.folder, "in", "tide.bin"))).toBe(await digest(file));
  expect(await ann.run("status")).toMatchObject({ paths: [{ over: "HTTPS" }, { over: "HTTPS" }] });

  await ann.run("pool", "settings", "reef", "--relay", "off");
  await expect(tab.getByText(/Can't reach .*Ann.*refuses relay servers/)).toBeVisible();
  await ann.run("pool", "settings", "reef", "--relay", "on");
  await expect(tab.getByText(/By a relay: .*Ann/)).toBeVisible();
});
