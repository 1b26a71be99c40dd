// Recognizes pictures, sound and video by their file names.

import type { Picked } from "../device";

const PLAYABLE = new Map(
  Object.entries({
    aac: "audio/aac",
    flac: "audio/flac",
    m4a: "audio/mp4",
    mp3: "audio/mpeg",
    oga: "audio/ogg",
    ogg: "audio/ogg",
    opus: "audio/ogg",
    wav: "audio/wav",
    weba: "audio/webm",
    m4v: "video/mp4",
    mov: "video/mp4",
    mp4: "video/mp4",
    ogv: "video/ogg",
    webm: "video/webm",
  }),
);

/** Never SVG, which is a document. */
export const isPictureName = (name: string): boolean => /\.(png|jpe?g|jfif|gif|webp|avif)$/i.test(name);

/** Returns the media type of a sound or video file. */
export const playableType = (name: string): string | undefined =>
  PLAYABLE.get(/\.(\w+)$/.exec(name)?.[1].toLowerCase() ?? "");

/** Matches the names that VoiceNote.tsx gives, whatever the sender's language. */
export const isVoiceNote = (name: string): boolean =>
  / \d{4}-\d\d-\d\d \d\d\.\d\d\.\d\d\.\w+$/.test(name) && !!playableType(name)?.startsWith("audio/");

/** Returns whether cameras make such files, which may then say where they were taken. */
const isFromCamera = ({ name, type }: Pick<File, "name" | "type">): boolean =>
  isPictureName(name) ||
  /\.(hei[cf]|jxl|tiff?|dng|cr[23]|nef|arw|orf|raf|rw2|3gp|avi|mkv)$/i.test(name) ||
  /^(image\/(?!svg)|video\/(?!mp2t))/.test(playableType(name) ?? type);

/** Returns the photos and videos among the picked files. Those inside folders are sent as they are. */
export const cameraFiles = (picked: Picked[]): File[] =>
  picked.flatMap(({ path, file }) => (path.length === 1 && file && isFromCamera(file) ? [file] : []));

/** Returns whether photos or videos are among the files that the desktop app offers by path. The page cannot read those. */
export const hasCameraPaths = (picked: Picked[]): boolean =>
  picked.some(({ path, place }) => !!place && isFromCamera({ name: path[0], type: "" }));
