// Runs before the page's scripts, and gives them `window.rockpoolDesktop`. The messages are defined in ../ipc.rs.
(() => {
  const waiting = new Map();
  let listener;
  // Starts at the time, so that a late reply to the previous page matches no request of this one.
  let lastId = Date.now();
  const shell = {
    request: (request) =>
      new Promise((resolve, reject) => {
        waiting.set(++lastId, { resolve, reject });
        window.ipc.postMessage(JSON.stringify({ ...request, id: lastId }));
      }),
    listen(onEvent) {
      listener = onEvent;
      return shell.request({ kind: "hello" });
    },
    receive({ id, ok, error, event }) {
      if (event) return void listener?.(event);
      if (error) waiting.get(id)?.reject(new Error(error));
      else waiting.get(id)?.resolve(ok);
      waiting.delete(id);
    },
  };
  Object.defineProperty(window, "rockpoolDesktop", { value: Object.freeze(shell) });
})();
