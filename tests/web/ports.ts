import { type ListenOptions, type Server, createServer } from "node:net";

const listen = (options: ListenOptions) =>
  new Promise<Server | undefined>((resolve) => {
    const server = createServer().unref();
    server.on("error", () => resolve(undefined)).listen(options, () => resolve(server));
  });

/** Claims a port for this process. No outgoing connection takes it, and the Rust tests use higher ones. */
export async function freePort() {
  for (let port = 25_000; port < 26_000; port++) {
    const probe =
      (await listen({ path: `\0rockpool-test-port-${port}` })) && (await listen({ port, host: "127.0.0.1" }));
    if (probe) return new Promise<number>((resolve) => probe.close(() => resolve(port)));
  }
  throw new Error("no port is free");
}
