// What the board's tools, colours and widths are called in the page's language.

import { t } from "../i18n";

export const LABELS: Record<string, string> = {
  Pen: t("Pen"),
  Eraser: t("Eraser"),
  Move: t("Move"),
  Undo: t("Undo"),
  Redo: t("Redo"),
  "Export as SVG": t("Export as SVG"),
  Clear: t("Clear"),
  "Zoom out": t("Zoom out"),
  "Zoom in": t("Zoom in"),
  "Show all": t("Show all"),
  Black: t("Black"),
  Red: t("Red"),
  Orange: t("Orange"),
  Green: t("Green"),
  Blue: t("Blue"),
  Purple: t("Purple"),
  Thin: t("Thin"),
  Medium: t("Medium"),
  Thick: t("Thick"),
};
