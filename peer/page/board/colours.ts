// Inks. They are named as they look on white paper.

export const COLOURS = {
  Black: "#16211f",
  Red: "#b3211a",
  Orange: "#d66a00",
  Green: "#1c7d3c",
  Blue: "#174fae",
  Purple: "#7232a6",
};

/** As `0xRRGGBB`. On dark paper an ink keeps its hue, and is as light as it was dark. */
export function shade(colour: string, dark: boolean): number {
  const rgb = parseInt(colour.slice(1), 16);
  if (!dark) return rgb;
  const parts = [rgb >> 16, (rgb >> 8) & 255, rgb & 255];
  return rgb + (255 - Math.max(...parts) - Math.min(...parts)) * 0x010101;
}

export const css = (colour: string, dark: boolean) => `#${shade(colour, dark).toString(16).padStart(6, "0")}`;
