// Retakes the README's screenshot: see docs/internals/web.md. It needs a font with colour emoji.

import { defineConfig } from "@playwright/test";
import base from "./playwright.config";

export default defineConfig({ ...base, testMatch: "screenshot.record.ts" });
