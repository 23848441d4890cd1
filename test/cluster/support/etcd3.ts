/**
 * After a node dies, the npm etcd client leaves timers running even once closed. They must not keep the process
 * alive.
 */
export function releaseTimers(): void {
  for (const name of ['setTimeout', 'setInterval'] as const) {
    const start = globalThis[name]
    Object.assign(globalThis, { [name]: (run: () => void, ms?: number) => start(run, ms).unref() })
  }
}
