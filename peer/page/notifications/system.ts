// The browser's side of notifying: system notifications, a sound, and the badge on the app's icon.

import badge from "../../../proto/pages/icons/badge-96.png";
import icon from "../../../proto/pages/icons/icon-192.png";
import { go } from "../shell/route";

/** One notification stands for all unread messages, and for a push (peer/web/host/service-worker.ts). */
const TAG = "push";
const CHIME = { hertz: [880, 1175], noteSeconds: 0.12, fadeSeconds: 0.35, volume: 0.12 };

let ownNotification: Notification | undefined;
let queue: Promise<unknown> = Promise.resolve();

/** Keeps showing and closing in order. A notification that the browser refuses is no error of the page. */
function enqueue(work: (registration?: ServiceWorkerRegistration) => unknown) {
  const registration = () => navigator.serviceWorker?.getRegistration().catch(() => undefined);
  queue = queue.then(async () => work(await registration())).catch(() => {});
}

/** `title` and `body` are plain text to the browser. A `renotify` of false changes the text without alerting again. */
export function showNotification(title: string, text: { body: string; silent: boolean; renotify: boolean }): void {
  const options = { ...text, tag: TAG, icon, badge };
  enqueue((registration) => {
    // Phones allow notifications only through a service worker, which the page of `rockpool web` does not have.
    if (registration?.active) return registration.showNotification(title, options);
    ownNotification = new Notification(title, options);
    ownNotification.onclick = () => (window.focus(), go("talk"));
  });
}

export function closeNotifications(): void {
  enqueue(async (registration) => {
    ownNotification?.close();
    for (const notification of (await registration?.getNotifications()) ?? []) notification.close();
  });
}

export function setBadge(count: number): void {
  navigator.setAppBadge?.(count).catch(() => {});
}

/** Returns false if the browser allows no sound yet, as before the first click. */
export function playChime(): boolean {
  if (navigator.userActivation?.hasBeenActive === false) return false;
  const audio = new AudioContext();
  CHIME.hertz.forEach((frequency, index) => {
    const start = audio.currentTime + index * CHIME.noteSeconds;
    const [tone, volume] = [new OscillatorNode(audio, { frequency }), new GainNode(audio)];
    volume.gain.setValueAtTime(CHIME.volume, start).exponentialRampToValueAtTime(0.001, start + CHIME.fadeSeconds);
    tone.connect(volume).connect(audio.destination);
    tone.start(start);
    tone.stop(start + CHIME.fadeSeconds);
  });
  // By a timer, since a context without a loudspeaker never ends its tones.
  setTimeout(() => audio.close(), 2_000);
  return true;
}
