// Makes thumbnails and screen-sized photos, and loads pictures from others within a bound.

import type { Thumbnail } from "../api";

/** As in proto/src/limits.rs. */
export const THUMBNAILS_MAX = 4;
const THUMBNAIL_BYTES_MAX = 20_000;
/** The largest picture that is shown. */
export const PIXELS_MAX = 64e6;
/** The longer side in pixels and the JPEG quality, tried in order until the image fits. */
const ATTEMPTS = [
  [640, 0.6],
  [480, 0.55],
  [360, 0.5],
  [280, 0.45],
  [200, 0.45],
  [120, 0.4],
  [64, 0.4],
];

const SCREEN_SIDE = 2_560;
const SCREEN_QUALITY = 0.82;
const SCREEN_BYTES_MIN = 1 << 20;

function toJpeg(picture: ImageBitmap, side: number, quality: number): Promise<Blob> {
  const scale = Math.min(1, side / Math.max(picture.width, picture.height));
  const [width, height] = [picture.width, picture.height].map((it) => Math.max(1, Math.round(it * scale)));
  const canvas = new OffscreenCanvas(width, height);
  const context = canvas.getContext("2d")!;
  // JPEG has no transparency.
  Object.assign(context, { fillStyle: "white", imageSmoothingQuality: "high" }).fillRect(0, 0, width, height);
  context.drawImage(picture, 0, 0, width, height);
  return canvas.convertToBlob({ type: "image/jpeg", quality });
}

/** Returns a large JPEG photo at the size of a screen, upright and without metadata, unless that saves little. */
export async function screenSized(file: File): Promise<File | undefined> {
  if (file.size < SCREEN_BYTES_MIN || !/\.jpe?g$/i.test(file.name)) return;
  const picture = await createImageBitmap(file);
  // A panorama keeps as many pixels as other photos.
  const [short, long] = [picture.width, picture.height].sort((one, other) => one - other);
  const side = SCREEN_SIDE * Math.max(1, Math.sqrt(long / short / 2));
  const jpeg = await toJpeg(picture, side, SCREEN_QUALITY).finally(() => picture.close());
  return long > side && jpeg.size < file.size * 0.75 ? new File([jpeg], file.name, { type: jpeg.type }) : undefined;
}

async function shrink(picture: ImageBitmap, bytesMax: number): Promise<string | undefined> {
  for (const [side, quality] of ATTEMPTS) {
    const jpeg = await toJpeg(picture, side, quality);
    if (jpeg.size <= bytesMax) return btoa(String.fromCharCode(...new Uint8Array(await jpeg.arrayBuffer())));
  }
}

/** Returns thumbnails of the first pictures, without those that this browser cannot decode. */
export async function makeThumbnails(pictures: File[]): Promise<Thumbnail[]> {
  const first = pictures.slice(0, THUMBNAILS_MAX);
  const made: Thumbnail[] = [];
  for (const file of first) {
    const picture = await createImageBitmap(file).catch(() => undefined);
    if (!picture) continue;
    const bytesMax = THUMBNAIL_BYTES_MAX / first.length - new Blob([file.name]).size;
    const jpeg = await shrink(picture, bytesMax).finally(() => picture.close());
    if (jpeg) made.push({ name: file.name, jpeg });
  }
  return made;
}

export const thumbnailBlob = ({ jpeg }: Thumbnail): Blob =>
  new Blob([Uint8Array.from(atob(jpeg), (byte) => byte.charCodeAt(0))], { type: "image/jpeg" });

/** Returns whether a picture loads and is within the bound. A small file can decode to gigabytes. */
export const fitsPixels = (url: string, pixelsMax: number): Promise<boolean> =>
  new Promise((resolve) => {
    // Loading reads its size; only drawing decodes it.
    const probe = new Image();
    probe.onload = () => resolve(probe.naturalWidth * probe.naturalHeight <= pixelsMax);
    probe.onerror = () => resolve(false);
    probe.src = url;
  });
