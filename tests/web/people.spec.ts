// Invites that say what they are for, the pool's log, names and pictures, passkeys, the scanner, and an account's end.

import { readFileSync } from "node:fs";
import type { Page } from "@playwright/test";
import { encode } from "uqr";
import { freePort } from "./ports";
import { agree, askToLink, button, isIn, own, press, signUp, submit, visitAsGuest } from "./steps";
import { guestLink, serve } from "./tabs";
import { PASSWORD, expect, inspect, message, say, section, test } from "./world";

const heading = (page: Page, name: string) => page.getByRole("heading", { name });

/** Replaces the page's camera with one that sees a QR code. */
const holdUpCode = (page: Page, text: string) =>
  page.evaluate((modules) => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 640, height: 480 });
    const context = canvas.getContext("2d")!;
    setInterval(() => {
      context.fillStyle = "#fff";
      context.fillRect(0, 0, 640, 480);
      context.fillStyle = "#000";
      modules.forEach((row, y) => row.forEach((dark, x) => dark && context.fillRect(180 + 8 * x, 100 + 8 * y, 8, 8)));
    }, 100);
    navigator.mediaDevices.getUserMedia = () => Promise.resolve(canvas.captureStream());
  }, encode(text).data);

test("an invite names pool and inviter, a used one says so, and an empty history is honest", async ({ world }) => {
  await serve(world);
  const [ann] = await world.pool("ann");
  await ann.run("say", "before you came");
  await ann.run("close");
  const link = await guestLink(world, ann);

  const gus = await world.visit(link);
  await expect(gus.getByText("Ann (@ann) invites you to reef, which has 1 member.")).toBeVisible();
  await inspect(gus, "invitation");
  await visitAsGuest(gus, "Gus");
  await expect(heading(gus, "No messages on this device yet")).toBeVisible();
  await expect(gus.getByText("No other device is connected.")).toBeVisible();
  await inspect(gus, "empty");

  const late = await world.visit(link);
  await expect(late.getByText("has been used up")).toBeVisible();
  await expect(late.getByRole("textbox")).toHaveCount(0);
  await inspect(late, "used-up");

  await ann.open();
  await expect(message(gus, "before you came")).toBeVisible();
  await expect(gus.getByText(/^Gus \(@guest-\w+\) joined/)).toBeVisible();
});

test("an owner renames a pool, gives it and herself a picture, and deletes it", async ({ world }) => {
  const [ann, bob] = await world.pool("ann", "bob");
  const [hers, his] = await Promise.all([world.pageOf(ann), world.pageOf(bob)]);
  await say(hers, "hello");
  const avatar = message(his, "hello").locator(".ui-avatar");
  await expect(his.getByText("Bob (@bob) joined")).toBeVisible();
  const colour = await avatar.getAttribute("style");

  const photo = { name: "photo.png", mimeType: "image/png", buffer: await hers.screenshot() };
  async function choosePicture(file: typeof photo) {
    const [chooser] = await Promise.all([hers.waitForEvent("filechooser"), press(hers, "Choose a picture")]);
    await chooser.setFiles(file);
  }
  await own(hers, "Account");
  await submit(hers, { "Display name": "Anna Lee" }, "Save name");
  await choosePicture({ ...photo, buffer: Buffer.from("no picture") });
  await expect(hers.getByText("cannot read that file as a picture")).toBeVisible();
  await choosePicture(photo);
  await expect(button(hers, "Remove the picture")).toBeVisible();

  await section(hers, "Settings");
  await submit(hers, { "Name of this pool": "<b>lagoon" }, "Rename pool");
  await expect(hers.getByText("The pool's name can't contain <")).toBeVisible();
  await submit(hers, { "Name of this pool": "lagoon" }, "Rename pool");
  await choosePicture(photo);
  await expect(button(hers, "Remove the picture")).toBeVisible();
  await inspect(hers, "identity");

  await isIn(his, "lagoon");
  await expect(his.getByText("renamed the pool to lagoon")).toBeVisible();
  await his.reload();
  await expect(avatar.locator("img")).toHaveJSProperty("naturalWidth", 256);
  await expect(button(his, "lagoon").locator("img")).toBeVisible();
  await expect(avatar).toHaveAttribute("style", colour!);

  await press(hers, "Delete pool");
  await submit(hers, { "Type the pool's name": "reef" }, "Delete it for everybody");
  await expect(hers.getByText("That is not the name of this pool.")).toBeVisible();
  await submit(hers, { "Type the pool's name": "lagoon" }, "Delete it for everybody");
  for (const page of [hers, his]) await expect(page.getByText("You no longer belong")).toBeVisible();
});

test("a scanned code links a second browser, which gets a name of its own", async ({ world }) => {
  const url = await serve(world);
  const [first, second] = await Promise.all([world.visit(url), world.visit(url)]);
  await signUp(first, "ann");
  await holdUpCode(first, await askToLink(second, "chrome-linux"));
  await own(first, "Account");
  await press(first, "Link a device");
  await press(first, "Scan a QR code");
  await expect(first.getByRole("textbox", { name: "Code", exact: true })).not.toHaveValue("");
  await press(first, "Continue");
  await agree(first, "Link it");

  await own(second, "Account");
  const devices = second.getByRole("region", { name: "Devices" }).getByRole("listitem");
  await expect(devices).toHaveText([/^chrome-linux .*last seen/, /^chrome-linux-2 this device.*online now/]);
});

test("a passkey logs in, and the page exports and deletes the account", async ({ world }) => {
  const port = await freePort();
  const origin = `http://localhost:${port}`;
  await world.node("--web", `127.0.0.1:${port}`, "--passkey-origin", origin).says(/for browsers/);
  const page = await world.visit(`${origin}/`);
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("WebAuthn.enable");
  await devtools.send("WebAuthn.addVirtualAuthenticator", {
    options: {
      protocol: "ctap2",
      transport: "internal",
      hasResidentKey: true,
      hasUserVerification: true,
      isUserVerified: true,
    },
  });
  await signUp(page, "ann");
  await own(page, "Account");
  await press(page, "Add a passkey");
  await submit(page, { "Name of the passkey": "my phone", Password: PASSWORD }, "Add it");
  const passkeys = page.getByRole("region", { name: "Passkeys" });
  await expect(passkeys).toContainText(/my phone.*never used/);
  await inspect(page, "account");

  await press(page, "Log out");
  await agree(page, "Log out");
  await press(page, "Use a passkey");
  await own(page, "Account");
  await expect(passkeys).toContainText("last used");

  const [file] = await Promise.all([page.waitForEvent("download"), press(page, "Export my data")]);
  expect(JSON.parse(readFileSync(await file.path(), "utf8"))).toMatchObject({ login_name: "ann", pools: [] });

  await press(page, "Delete my account");
  await submit(page, { Password: "not the password" }, "Delete my account for good");
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("password is wrong");
  await submit(page, { Password: PASSWORD }, "Delete my account for good");
  await expect(heading(page, "Create your account")).toBeVisible();
  await press(page, "I have an account");
  await press(page, "Use a passkey");
  await expect(page.getByText("The passkey is refused")).toBeVisible();
});
