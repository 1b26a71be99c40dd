// On the audio thread: hands what it hears to the page, 20 ms at a time and one channel after the other. It plays nothing.

const FRAMES = 128 * Math.round(sampleRate / 50 / 128);

registerProcessor(
  "tap",
  class extends AudioWorkletProcessor {
    filled = 0;

    constructor({ processorOptions }) {
      super();
      this.samples = new Float32Array(FRAMES * processorOptions.channels);
      // Any message asks for the incomplete piece, and then for null as a sign that nothing is on its way.
      this.port.onmessage = () => {
        if (this.filled) this.port.postMessage(this.samples);
        this.port.postMessage(null);
      };
    }

    process([channels]) {
      channels.forEach((channel, number) => this.samples.set(channel, number * FRAMES + this.filled));
      this.filled = (this.filled + 128) % FRAMES;
      if (this.filled === 0) {
        this.port.postMessage(this.samples);
        this.samples.fill(0);
      }
      return true;
    }
  },
);
