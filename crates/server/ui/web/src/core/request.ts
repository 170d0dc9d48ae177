// Requests that survive changes of the computer's network.
//
// Browsers end requests when an interface or address appears or goes. On a host with containers, that happens at each start of one.

/** Pauses before the further attempts, in milliseconds. After the last one, the server itself must be gone. */
const PAUSES = [50, 250, 1000];

/** Runs `attempt` again if it fails, unless `isFinal` is true for its error. */
export async function again<T>(attempt: () => Promise<T>, signal?: AbortSignal | null, isFinal?: (error: unknown) => boolean): Promise<T> {
  for (let n = 0; ; n += 1) {
    try {
      return await attempt();
    } catch (error) {
      const pause = PAUSES[n];
      if (pause === undefined || signal?.aborted || isFinal?.(error)) throw error;
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
  }
}

/** `fetch`, with further attempts for requests that change nothing. Others may have reached the server. */
export function request(path: string, init: RequestInit): Promise<Response> {
  return (init.method ?? "GET") === "GET" ? again(() => fetch(path, init), init.signal) : fetch(path, init);
}
