// Web Push from a real node to a real Firefox. Chromium subscribes only at Google.

import { notifications } from "./phones";
import { PushService } from "./push-service";
import { askToLink, button, isIn, own, press } from "./steps";
import { serve } from "./tabs";
import { test as base, expect, message } from "./world";

/** Firefox's acknowledgement of a push that it has passed to the service worker. */
const DELIVERED = 100;

const test = base.extend<object, { pushService: PushService }>({
  pushService: [
    async ({ browserName }, use) => {
      expect(browserName).toBe("firefox");
      const service = await PushService.start();
      await use(service);
      service.stop();
    },
    { scope: "worker" },
  ],
});

test.use({
  launchOptions: [
    async ({ launchOptions, pushService }, use) => {
      const firefoxUserPrefs = {
        ...launchOptions.firefoxUserPrefs,
        "dom.push.serverURL": `ws://${pushService.host}/`,
        "dom.push.connection.enabled": true,
        "dom.push.testing.allowInsecureServerURL": true,
        "alerts.useSystemBackend": false,
      };
      await use({ ...launchOptions, firefoxUserPrefs });
    },
    { scope: "worker" },
  ],
});

test("a push wakes a closed app, which then reads the mailbox @firefox-only", async ({ world, pushService }) => {
  const url = await serve(world, "--push-services", `http://${pushService.host}`);
  const [ann, bob] = await world.pool("ann", "bob");
  await ann.run("pool", "settings", "reef", "--mailbox", "on");
  await bob.run("close");
  const page = await world.visit(url);
  await page.context().grantPermissions(["notifications"], { origin: new URL(url).origin });
  await bob.run("device", "confirm", "--yes", await askToLink(page));
  await isIn(page);
  const present = async () => (await ann.run("status")).present;
  await expect.poll(present).toHaveLength(2);
  await own(page, "Preferences");
  await press(page, "Turn push on");
  await expect(button(page, "Turn push off")).toBeVisible();
  const manifest = (await (await fetch(new URL("/manifest.webmanifest", url))).json()) as { icons: { src: string }[] };

  await page.goto("about:blank");
  await expect.poll(present).toHaveLength(1);
  expect(pushService.pushes).toEqual([]);
  await ann.run("say", "are you there?");
  await expect.poll(() => pushService.acknowledgements).toEqual([DELIVERED]);
  const [key] = pushService.keys.values();
  expect(pushService.pushes).toMatchObject([
    { "content-length": "0", authorization: expect.stringContaining(`k=${key}`) },
  ]);

  // A picture of the site can list the notifications without starting the app, which would clear them.
  await page.goto(new URL(manifest.icons[0].src, url).href);
  await expect.poll(() => notifications(page)).toEqual([["Rockpool", "You have new messages."]]);

  await ann.run("close");
  await ann.daemon!.ended;
  await page.goto(`${url}#/talk`);
  await expect(message(page, "are you there?")).toBeVisible();
});
