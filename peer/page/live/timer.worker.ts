// Answers each message after that many milliseconds. Browsers slow a hidden page's timers to one a second, but not a
// worker's.

onmessage = ({ data }: MessageEvent<number>) => setTimeout(() => postMessage(null), data);
