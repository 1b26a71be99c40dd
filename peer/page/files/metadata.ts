// Removes metadata from JPEG, PNG and WebP files without encoding the pixels again.
//
// Each format keeps only the segments that affect how it looks, so location data goes wherever it is stored: in Exif, XMP,
// IPTC, comments, maker notes or a video appended to a motion photo. Of Exif, only the orientation is written back.

/** A range of the original file, or new bytes. */
type Part = [start: number, end: number] | Uint8Array<ArrayBuffer>;

/** A file is read into memory whole. */
const FILE_BYTES_MAX = 256 << 20;
const PARTS_MAX = 100_000;
const ORIENTATION_TAG = 0x0112;
const EXIF_PREFIX = "Exif\0\0";
const PNG_KEPT = "IHDR PLTE IDAT IEND tRNS gAMA cHRM sRGB iCCP sBIT cICP mDCV cLLI bKGD pHYs acTL fcTL fdAT".split(" ");
const WEBP_KEPT = ["VP8 ", "VP8L", "ALPH", "ANIM", "ANMF", "ICCP"];
const WEBP_FLAGS = { exif: 0x08, xmp: 0x04 };

const ascii = (text: string) => Array.from(text, (letter) => letter.charCodeAt(0));
const bigEndian = (value: number) => [value >>> 24, value >>> 16, value >>> 8, value].map((byte) => byte & 0xff);
const textAt = (file: DataView, at: number, length: number) =>
  String.fromCharCode(...new Uint8Array(file.buffer).subarray(at, at + length));

/** Returns Exif data with only the orientation of the Exif data at `start`, unless that is upright or unreadable. */
function orientationOnly(file: DataView, start: number, end: number): number[] | undefined {
  const from = start + (textAt(file, start, EXIF_PREFIX.length) === EXIF_PREFIX ? EXIF_PREFIX.length : 0);
  if (from + 8 > end) return;
  const little = textAt(file, from, 2) === "II";
  const directory = from + file.getUint32(from + 4, little);
  const count = directory + 2 <= end ? file.getUint16(directory, little) : 0;
  for (let at = directory + 2; at + 12 <= Math.min(end, directory + 2 + 12 * count); at += 12) {
    const value = file.getUint16(at + 8, little);
    if (file.getUint16(at, little) !== ORIENTATION_TAG || value < 2 || value > 8) continue;
    // A big-endian TIFF header, and one directory with one SHORT.
    return [...ascii("MM\0*"), 0, 0, 0, 8, 0, 1, 0x01, 0x12, 0, 3, 0, 0, 0, 1, 0, value, 0, 0, 0, 0, 0, 0];
  }
}

/** Returns the offset of the marker that ends a scan. Within one, 0xff precedes only 0 and restart markers. */
function endOfScan(bytes: Uint8Array, from: number) {
  let at = bytes.indexOf(0xff, from);
  while (at >= 0 && (bytes[at + 1] === 0 || (bytes[at + 1] & 0xf8) === 0xd0)) at = bytes.indexOf(0xff, at + 2);
  return at < 0 ? bytes.length : at;
}

function* jpeg(file: DataView): Generator<Part> {
  yield [0, 2];
  for (let at = 2; at < file.byteLength;) {
    if (file.getUint8(at) !== 0xff) throw new RangeError("no JPEG marker");
    const marker = file.getUint8(at + 1);
    if (marker === 0xd9) return yield [at, at + 2];
    if (marker === 0xff) {
      at++;
      continue;
    }
    let end = at + 2 + Math.max(file.getUint16(at + 2), 2);
    if (end > file.byteLength) throw new RangeError("truncated JPEG segment");
    if (marker === 0xda) end = endOfScan(new Uint8Array(file.buffer), end);
    const is = (app: number, name: string) => marker === 0xe0 + app && textAt(file, at + 4, name.length) === name;
    const isMetadata = (marker & 0xf0) === 0xe0 || marker === 0xfe;
    if (!isMetadata || is(0, "JFIF\0") || is(2, "ICC_PROFILE\0") || is(14, "Adobe")) yield [at, end];
    const exif = is(1, EXIF_PREFIX) && orientationOnly(file, at + 4, end);
    if (exif) yield Uint8Array.of(0xff, 0xe1, 0, 2 + EXIF_PREFIX.length + exif.length, ...ascii(EXIF_PREFIX), ...exif);
    at = end;
  }
}

function crc32(bytes: number[]) {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return ~crc;
}

function* png(file: DataView): Generator<Part> {
  yield [0, 8];
  for (let at = 8, type = ""; type !== "IEND";) {
    const end = at + 12 + file.getUint32(at);
    if (end > file.byteLength) throw new RangeError("truncated PNG chunk");
    type = textAt(file, at + 4, 4);
    if (PNG_KEPT.includes(type)) yield [at, end];
    const exif = type === "eXIf" && orientationOnly(file, at + 8, end - 4);
    if (exif) {
      const chunk = [...ascii(type), ...exif];
      yield Uint8Array.of(...bigEndian(exif.length), ...chunk, ...bigEndian(crc32(chunk)));
    }
    at = end;
  }
}

function* webp(file: DataView): Generator<Part> {
  const chunks: Part[] = [];
  let header: Uint8Array<ArrayBuffer> | undefined;
  let hasExif = false;
  for (let at = 12; at < 8 + file.getUint32(4, true);) {
    const [type, length] = [textAt(file, at, 4), file.getUint32(at + 4, true)];
    const end = at + 8 + length + (length % 2);
    if (end > file.byteLength || chunks.length > PARTS_MAX) throw new RangeError("malformed WebP chunk");
    if (type === "VP8X") chunks.push((header = new Uint8Array(file.buffer).slice(at, end)));
    if (WEBP_KEPT.includes(type)) chunks.push([at, end]);
    const exif = type === "EXIF" && orientationOnly(file, at + 8, at + 8 + length);
    if (exif) chunks.push(Uint8Array.of(...ascii(type), ...bigEndian(exif.length).reverse(), ...exif));
    hasExif ||= !!exif;
    at = end;
  }
  if (header) header[8] &= ~(WEBP_FLAGS.xmp | (hasExif ? 0 : WEBP_FLAGS.exif));
  const length = chunks.reduce((sum, it) => sum + (Array.isArray(it) ? it[1] - it[0] : it.length), 4);
  yield Uint8Array.of(...ascii("RIFF"), ...bigEndian(length).reverse(), ...ascii("WEBP"));
  yield* chunks;
}

/** Returns the picture without its metadata, or nothing if it has another format or is malformed. */
export async function withoutMetadata(picture: Blob): Promise<Blob | undefined> {
  const start = textAt(new DataView(await picture.slice(0, 12).arrayBuffer()), 0, 12);
  const isWebp = start.startsWith("RIFF") && start.endsWith("WEBP");
  const walk = start.startsWith("\xff\xd8\xff") ? jpeg : start.startsWith("\x89PNG") ? png : isWebp && webp;
  if (!walk || picture.size > FILE_BYTES_MAX) return;
  const parts: BlobPart[] = [];
  try {
    for (const part of walk(new DataView(await picture.arrayBuffer()))) {
      if (parts.push(Array.isArray(part) ? picture.slice(...part) : part) > PARTS_MAX) return;
    }
  } catch (error) {
    if (error instanceof RangeError) return;
    throw error;
  }
  return new Blob(parts, { type: picture.type });
}
