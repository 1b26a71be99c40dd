// Members who are never online together: the mailbox, unread counts, the mirror and the switch for Web Push.

import { PHONE } from "./phones";
import * as steps from "./steps";
import { agree, button, own, press } from "./steps";
import { expect, inspect, message, section, test } from "./world";

test("a pool with a mailbox shows its unread count, and delivers while the author is away", async ({ world }) => {
  const [ann, bob] = await Promise.all([world.person("ann"), world.person("bob")]);
  const page = await world.pageOf(ann);
  await page.getByLabel("Let the server hold messages").check();
  await inspect(page, "new-pool");
  await steps.createPool(page);
  await bob.fed(await ann.invite(), "pool", "join", "-");
  expect(await bob.run("pool", "settings", "reef")).toMatchObject({ mailbox: true });
  await press(page, "Add a pool");
  await steps.createPool(page, "cove");

  await bob.open();
  await bob.run("say", "are you there?");
  await bob.run("whisper", "ann", "psst");
  await bob.run("close");
  await bob.daemon!.ended;
  await page.reload();
  const reef = page.getByRole("button", { name: /reef.*2 unread: 1 message, 1 whisper/ });
  await expect(reef).toBeVisible();
  const wide = page.viewportSize()!;
  await page.setViewportSize(PHONE.viewport);
  await expect(button(page, "More (unread in another pool)")).toBeVisible();
  await page.setViewportSize(wide);
  await inspect(page, "unread");
  await reef.click();
  await expect(message(page, "are you there?")).toBeVisible();
  await expect(reef).toHaveCount(0);

  await section(page, "Settings");
  await press(page, "Keep files");
  await expect(page.getByText(/Files and folders kept: 0/)).toBeVisible();
  expect(await ann.run("mirror", "reef")).toMatchObject({ disk_bytes: 20e9 });
  await inspect(page, "settings");
  await page.getByLabel("Mailbox").selectOption("false");
  await press(page, "Save settings");
  await agree(page, "Turn it off");
  await expect(page.getByText("The settings are saved")).toBeVisible();
  expect(await bob.run("pool", "settings", "reef")).toMatchObject({ mailbox: false });
});

/** Replaces the browser's push service, which a test cannot reach, with subscriptions at `sessionStorage.endpoint`. */
function mockPushManager() {
  const subscription = () => ({
    endpoint: sessionStorage.getItem("endpoint"),
    unsubscribe: () => Promise.resolve(sessionStorage.removeItem("key")),
  });
  const pushManager = {
    getSubscription: () => Promise.resolve(sessionStorage.getItem("key") ? subscription() : null),
    subscribe(options: { applicationServerKey: string }) {
      sessionStorage.setItem("key", options.applicationServerKey);
      return Promise.resolve(subscription());
    },
  };
  const registration = Promise.resolve({ pushManager, getNotifications: () => Promise.resolve([]) });
  Object.defineProperties(navigator.serviceWorker, {
    ready: { value: registration },
    getRegistration: { value: () => registration },
  });
  Notification.requestPermission = () => Promise.resolve("granted");
  Object.defineProperty(Notification, "permission", { value: "granted" });
}

test("push is turned on with the cluster's key, only for a listed service", async ({ world }) => {
  // Nothing is written in this test, so the node calls neither address.
  world.node("--push-services", "https://push.invalid");
  const page = await world.pageOf(await world.person("ann"));
  await page.addInitScript(mockPushManager);
  await page.reload();
  await steps.createPool(page);
  await own(page, "Preferences");
  const key = () => page.evaluate(() => sessionStorage.getItem("key"));

  await page.evaluate(() => sessionStorage.setItem("endpoint", "https://other.invalid/1"));
  await press(page, "Turn push on");
  await expect(page.getByText(/not one that the cluster calls/)).toBeVisible();
  expect(await key()).toBeNull();

  await page.evaluate(() => sessionStorage.setItem("endpoint", "https://push.invalid/1"));
  await press(page, "Turn push on");
  await expect(button(page, "Turn push off")).toBeVisible();
  expect(await key()).toMatch(/^B[\w-]{86}$/);
  await inspect(page, "push");
  await press(page, "Turn push off");
  await expect(button(page, "Turn push on")).toBeVisible();
});
