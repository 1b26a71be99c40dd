// The service worker: starts the app from a cache, receives shares, and shows push notifications.
//
// It serves the oldest cached build. That is its own, until a page asks a newer worker to delete the other builds
// (updates.ts). The browser replaces the worker itself once all tabs are closed. `skipWaiting` is not used: Chromium
// postpones it by up to five minutes if the old worker is busy, and a page that loads meanwhile can hang.

import type { FromServiceWorker, ToServiceWorker } from "./messages";
import { SHARE_PATH, storeShare } from "./share-inbox";
import { readPushText } from "./push-text";

declare const self: ServiceWorkerGlobalScope;
/** Set by proto/pages/installable.ts. `files` holds each path's subresource integrity value. */
declare const BUILD: { id: string; files: Record<string, string> };

const { id, files } = BUILD;
const CACHE_PREFIX = "rockpool-build-";
/** Matches the files of any build, whose names end in a hash. */
const HASHED_FILE = /^\/[^/]+-[^/]+\.\w+$/;
const cacheName = CACHE_PREFIX + id;
const pathOf = (prefix: string) => Object.keys(files).find((path) => path.startsWith(prefix));

/** Fails if the node has another build by now, as it may during a rolling upgrade. */
async function fetchVerified(path: string) {
  const response = await fetch(path, { integrity: files[path] });
  if (!response.ok) throw new Error(`${path}: HTTP ${response.status}`);
  return response;
}

async function install() {
  const responses = await Promise.all(Object.keys(files).map(async (it) => [it, await fetchVerified(it)] as const));
  const cache = await caches.open(cacheName);
  await Promise.all(responses.map(([path, response]) => cache.put(path, response)));
}

/** Returns the names of the builds' caches, oldest first. */
const cachedBuilds = async () => (await caches.keys()).filter((name) => name.startsWith(CACHE_PREFIX));

async function deleteOtherBuilds() {
  const others = (await cachedBuilds()).filter((name) => name !== cacheName);
  await Promise.all(others.map((name) => caches.delete(name)));
}

async function activate() {
  await deleteOtherBuilds();
  await self.clients.claim();
}

/** Makes this build the one that pages load, and answers whether it is. */
async function takeOver(answer: MessagePort) {
  try {
    if (!(await caches.match("/", { cacheName, ignoreVary: true }))) await install();
    await deleteOtherBuilds();
  } catch {
    return answer.postMessage(false);
  }
  answer.postMessage(true);
}

async function findCached(path: string) {
  const current = (await cachedBuilds()).at(0);
  return current ? caches.match(path, { cacheName: current, ignoreVary: true }) : undefined;
}

async function serve(path: string, request: Request) {
  return (await findCached(path).catch(() => undefined)) ?? fetch(request);
}

async function receiveShare(request: Request) {
  await storeShare(request);
  return Response.redirect("/#/talk", 303);
}

/** A push carries no content, and any that it has is ignored. */
async function showPush() {
  const look = { icon: pathOf("/icon-192"), badge: pathOf("/badge-96") };
  const options = { ...look, body: await readPushText(), tag: "push", renotify: true };
  await self.registration.showNotification("Rockpool", options);
  await self.navigator.setAppBadge?.().catch(() => {});
}

async function openApp() {
  const windows = await self.clients.matchAll({ type: "window" });
  const { held = [] } = await self.navigator.locks.query();
  // Of several tabs, prefer the one that runs the device.
  const app = windows.find((it) => held.some(({ clientId }) => clientId === it.id)) ?? windows.at(0);
  if (!app) return self.clients.openWindow("/#/talk");
  app.postMessage({ type: "notification-clicked" } satisfies FromServiceWorker);
  return app.focus();
}

self.addEventListener("install", (event) => event.waitUntil(install()));
self.addEventListener("activate", (event) => event.waitUntil(activate()));
self.addEventListener("push", (event) => event.waitUntil(showPush()));

self.addEventListener("fetch", (event) => {
  const { request } = event;
  const { origin, pathname } = new URL(request.url);
  if (origin !== self.origin) return;
  if (request.method === "POST" && pathname === SHARE_PATH) return event.respondWith(receiveShare(request));
  const path = pathname === "/index.html" ? "/" : pathname;
  const isOfBuild = Object.hasOwn(files, path) || HASHED_FILE.test(path);
  if (request.method === "GET" && isOfBuild) event.respondWith(serve(path, request));
});

self.addEventListener("notificationclick", (event) => {
  event.notification.close();
  event.waitUntil(openApp());
});

self.addEventListener("message", (event) => {
  const message: ToServiceWorker = event.data;
  if (message.type === "activate") event.waitUntil(takeOver(event.ports[0]));
  if (message.type === "has-file") event.ports[0].postMessage(Object.hasOwn(files, message.path));
});
