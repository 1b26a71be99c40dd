const PROGRAMS = { Firefox: "firefox", "Edg/": "edge", Chrome: "chrome", Safari: "safari" };
const SYSTEMS = { Android: "android", iPhone: "iphone", iPad: "ipad", Windows: "windows", Mac: "mac", Linux: "linux" };

const first = (names: Record<string, string>) =>
  Object.entries(names).find(([word]) => navigator.userAgent.includes(word))?.[1];

/** Returns the default name of this device, such as `chrome-android`. */
export const deviceName = (): string => [first(PROGRAMS) ?? "browser", first(SYSTEMS)].filter(Boolean).join("-");
