export const PEER_TRANSPORTS = ['builtin', 'grpc-js'] as const

/** The transport that a node logged at each of its starts. */
export function transportsIn(log: string): string[] {
  return Array.from(log.matchAll(/"peerTransport":"(.*?)"/g), ([, name]) => name!)
}

/** The environment that makes Node.js run this module before the program. */
export function preloading(source: string): Record<string, string> {
  const flag = `--import=data:text/javascript,${encodeURIComponent(source)}`
  return { NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} ${flag}` }
}
