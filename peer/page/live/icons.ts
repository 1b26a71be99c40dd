export const ICONS = {
  microphone: "M12 3a3 3 0 0 0-3 3v5a3 3 0 0 0 6 0V6a3 3 0 0 0-3-3M6 11a6 6 0 0 0 12 0M12 17v4",
  camera: "M3 7h12v10H3zM15 11l6-3v8l-6-3",
  screen: "M3 5h18v11H3zM8 20h8M12 16v4",
  file: "M6 3h8l4 4v14H6zM10 11v6l5-3z",
};
