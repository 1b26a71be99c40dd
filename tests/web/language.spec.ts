// The page in Arabic: right-to-left layout, plural forms, the choice of language, and a catalogue that fails to load.

import type { Page } from "@playwright/test";
import { isCached } from "./phones";
import { button, isIn, press, shown, submit } from "./steps";
import { serve } from "./tabs";
import { PASSWORD, expect, inspect, message, openSection, test } from "./world";

const ARABIC = { locale: "ar-EG" };

async function isLaidOut(page: Page, lang: string, dir: string) {
  await expect(page.locator("html")).toHaveAttribute("lang", lang);
  await expect(page.locator("html")).toHaveAttribute("dir", dir);
}

const goTo = (page: Page, name: string) =>
  openSection(page.locator("#sidebar").getByRole("link", { name, exact: true }));

test("an Arabic browser gets Arabic from right to left, also offline, and can switch to English", async ({ world }) => {
  const page = await world.visit(await serve(world), ARABIC);
  await expect(page.getByRole("heading", { name: "أنشئ حسابك" })).toBeVisible();
  await isLaidOut(page, "ar", "rtl");
  await expect(page.getByRole("combobox", { name: "اللغة" })).toContainText("machine-translated");
  await inspect(page, "welcome");
  await submit(page, { "اسم الدخول": "layla", "كلمة المرور": PASSWORD }, "إنشاء الحساب");
  // What people copy has no invisible direction marks in it.
  expect(await shown(page, "مفتاح الاسترداد")).toMatch(/^[ -~]+$/);
  await press(page, "لقد حفظته");
  await submit(page, { "اسم المجموعة": "reef" }, "إنشاء مجموعة");
  await isIn(page);
  const [side, main] = await Promise.all([
    page.locator("#sidebar").boundingBox(),
    page.getByRole("main").boundingBox(),
  ]);
  expect(side!.x).toBeGreaterThan(main!.x);

  const box = page.getByRole("textbox", { name: "الرسالة", exact: true });
  for (const [text, direction] of [
    ["مرحبًا بالجميع", "rtl"],
    ["Low tide at {time}!", "ltr"],
  ]) {
    await box.fill(text);
    await box.press("Enter");
    await expect(message(page, text).getByText(text)).toHaveCSS("direction", direction);
  }
  await inspect(page, "talk");

  await goTo(page, "الإعدادات");
  const spans = page.getByLabel("مدة حفظ الرسائل").locator("option");
  await expect(spans).toHaveText(["ساعة واحدة", "يوم واحد", "٧ أيام", "٣٠ يومًا", "٣٦٥ يومًا", "دائمًا"]);
  await inspect(page, "settings");
  await goTo(page, "الملفات");
  await inspect(page, "files");

  await goTo(page, "المحادثة");
  await box.fill("مسودة");
  await isCached(page);
  await world.node().kill();
  await page.reload();
  await expect(box).toHaveValue("مسودة");

  await goTo(page, "التفضيلات");
  await inspect(page, "preferences");
  await page.getByRole("combobox", { name: "اللغة" }).selectOption("en");
  await goTo(page, "Talk");
  await isLaidOut(page, "en", "ltr");
  await expect(page.getByRole("textbox", { name: "Message", exact: true })).toHaveValue("مسودة");
});

test("the page is in English if its catalogue cannot be loaded", async ({ world }) => {
  const url = await serve(world);
  const page = await world.visit("about:blank", ARABIC);
  await page.route("**/ar-*.js", (route) => route.abort());
  await page.goto(url);
  await expect(button(page, "Create account")).toBeVisible();
  await isLaidOut(page, "en", "ltr");
});
