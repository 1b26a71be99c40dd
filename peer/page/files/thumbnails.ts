// Makes the thumbnails that travel in an offer, and loads pictures from others within a bound.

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

async function shrink(picture: ImageBitmap, bytesMax: number): Promise<string | undefined> {
  for (const [side, quality] of ATTEMPTS) {
    const scale = Math.min(1, side / Math.max(picture.width, picture.height));
    const [width, height] = [picture.width, picture.height].map((it) => Math.max(1, Math.round(it * scale)));
    const canvas = new OffscreenCanvas(width, height);
    const context = canvas.getContext("2d")!;
    // JPEG has no transparency.
    Object.assign(context, { fillStyle: "white", imageSmoothingQuality: "high" }).fillRect(0, 0, width, height);
    context.drawImage(picture, 0, 0, width, height);
    const jpeg = await canvas.convertToBlob({ type: "image/jpeg", quality });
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
