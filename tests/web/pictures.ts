// Pictures with location data, in the places where cameras and editors put it.

import { gzipSync } from "node:zlib";
import type { Page } from "@playwright/test";

/** Stands for a place, in every kind of metadata. */
export const PLACE = "48.8584N 2.2945E";

const latin = (text: string) => Buffer.from(text, "latin1");
const bigEndian = (value: number, bytes: number) => Buffer.from(value.toString(16).padStart(2 * bytes, "0"), "hex");

/** Little-endian Exif data: orientation 6 (a quarter turn), and a GPS directory whose one entry holds the place. */
const EXIF = Buffer.concat([
  Buffer.from(
    "49492a0008000000" + "0200" + "120103000100000006000000" + "258804000100000026000000" + "00000000",
    "hex",
  ),
  Buffer.from("0100" + "1c0007001000000038000000" + "00000000", "hex"),
  latin(PLACE),
]);
const XMP = `<x:xmpmeta><exif:GPSLatitude>${PLACE}</exif:GPSLatitude></x:xmpmeta>`;

/** Draws a beach in the page. `noise` makes the file as large as a phone's photo. */
export async function draw(page: Page, type: string, width: number, height: number, noise = 0) {
  const url = await page.evaluate(
    ({ type, width, height, noise }) => {
      const canvas = Object.assign(document.createElement("canvas"), { width, height });
      const context = canvas.getContext("2d")!;
      const sky = context.createLinearGradient(0, 0, 0, height);
      ["#4a90d9", "#cfe8ff", "#1b7f8c", "#e8d3a0"].forEach((colour, index) => sky.addColorStop(index / 3, colour));
      context.fillStyle = sky;
      context.fillRect(0, 0, width, height);
      context.fillStyle = "#ffd23f";
      context.arc(width * 0.7, height * 0.2, height / 10, 0, 7);
      context.fill();
      const image = context.getImageData(0, 0, width, height);
      for (let at = 0; noise && at < image.data.length; at += 4) image.data[at + 1] += (Math.random() - 0.5) * noise;
      context.putImageData(image, 0, 0);
      return canvas.toDataURL(type, 0.98);
    },
    { type, width, height, noise },
  );
  return Buffer.from(url.split(",")[1], "base64");
}

export function locatedJpeg(jpeg: Buffer) {
  const segment = (marker: number, data: Buffer) =>
    Buffer.concat([Buffer.of(0xff, marker), bigEndian(data.length + 2, 2), data]);
  return Buffer.concat([
    jpeg.subarray(0, 2),
    segment(0xe1, Buffer.concat([latin("Exif\0\0"), EXIF])),
    segment(0xe1, latin(`http://ns.adobe.com/xap/1.0/\0${XMP}`)),
    segment(0xed, latin(`Photoshop 3.0\0${PLACE}`)),
    segment(0xfe, latin(PLACE)),
    jpeg.subarray(2),
    latin(`ftypmp42 the video of a motion photo ${PLACE}`),
  ]);
}

export function locatedPng(png: Buffer) {
  const chunk = (type: string, data: Buffer) => {
    const body = Buffer.concat([latin(type), data]);
    // The trailer of gzip has the same CRC-32.
    return Buffer.concat([bigEndian(data.length, 4), body, gzipSync(body).subarray(-8, -4).reverse()]);
  };
  const afterHeader = 33;
  const added = [chunk("eXIf", EXIF), chunk("iTXt", latin(`XML:com.adobe.xmp\0\0\0\0\0${XMP}`))];
  return Buffer.concat([png.subarray(0, afterHeader), ...added, png.subarray(afterHeader), latin(PLACE)]);
}

export function locatedWebp(webp: Buffer) {
  const chunk = (type: string, data: Buffer) =>
    Buffer.concat([latin(type), bigEndian(data.length, 4).reverse(), data, Buffer.alloc(data.length % 2)]);
  const body = Buffer.concat([webp.subarray(8), chunk("EXIF", EXIF), chunk("XMP ", latin(`${XMP} `))]);
  if (body.toString("latin1", 4, 8) === "VP8X") body[12] |= 0x0c;
  return chunk("RIFF", body);
}
