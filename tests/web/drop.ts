// Dragging from the desktop, as the browser itself sees it. Chromium only.

import type { Page } from "@playwright/test";

/** Drops files and folders of the disk on the page. */
export async function drop(page: Page, ...files: string[]) {
  const session = await page.context().newCDPSession(page);
  const data = { items: [], files, dragOperationsMask: 1 };
  for (const type of ["dragEnter", "dragOver", "drop"] as const) {
    await session.send("Input.dispatchDragEvent", { type, x: 300, y: 300, data });
  }
}
