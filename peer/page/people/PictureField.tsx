// Choosing the account's or a pool's picture.

import { type JSX, Show } from "solid-js";
import { useApp } from "../context";
import { t } from "../i18n";
import { PICTURE_BYTES_MAX } from "../shell/limits";
import { Avatar } from "../ui/Avatar";
import { toBase64 } from "../ui/base64";
import { createPicture, refreshPictures } from "./pictures";

const SIDE_PX = 256;
const QUALITIES = [0.85, 0.7, 0.5, 0.3, 0.1];

/** Draws the middle of an image on a small square, and returns that as a JPEG in base64. Only the pixels are kept. */
async function reencode(file: File): Promise<string> {
  const image = await createImageBitmap(file).catch(() => {
    throw new Error(t("This browser cannot read that file as a picture. Choose a JPEG or a PNG."));
  });
  const canvas = Object.assign(document.createElement("canvas"), { width: SIDE_PX, height: SIDE_PX });
  const context = canvas.getContext("2d")!;
  const side = Math.min(image.width, image.height);
  // JPEG has no transparency, which would otherwise turn black.
  context.fillStyle = "#fff";
  context.fillRect(0, 0, SIDE_PX, SIDE_PX);
  context.imageSmoothingQuality = "high";
  context.drawImage(image, (image.width - side) / 2, (image.height - side) / 2, side, side, 0, 0, SIDE_PX, SIDE_PX);
  image.close();
  for (const quality of QUALITIES) {
    const jpeg = await new Promise<Blob | null>((done) => canvas.toBlob(done, "image/jpeg", quality));
    if (jpeg && jpeg.size <= PICTURE_BYTES_MAX) return toBase64(await jpeg.arrayBuffer());
  }
  throw new Error(t("This picture could not be made small enough. Choose another."));
}

export function PictureField(props: { of: "account" | "pool"; id: string; name: string }): JSX.Element {
  const app = useApp();
  const picture = createPicture(props.of, () => props.id);
  let input!: HTMLInputElement;
  async function set(file?: File) {
    const jpeg = file ? await reencode(file) : null;
    await app.device.ask("set_picture", { pool: props.of === "pool" ? props.id : null, jpeg });
    refreshPictures();
    app.notify(file ? t("The picture is set.") : t("The picture is removed."));
  }
  function chosen() {
    const file = input.files?.item(0);
    if (file) void app.attempt(set(file));
    input.value = "";
  }
  return (
    <div class="field">
      <div class="row">
        <Avatar name={props.name} id={props.id} picture={picture()} />
        <button onClick={() => input.click()}>{t("Choose a picture")}</button>
        <Show when={picture()}>
          <button onClick={() => void app.attempt(set())}>{t("Remove the picture")}</button>
        </Show>
      </div>
      <input ref={(it) => (input = it)} type="file" accept="image/*" hidden onChange={chosen} />
      <p class="muted small">{t("Like the name, the picture is stored on the server, whose operator can see it.")}</p>
    </div>
  );
}
