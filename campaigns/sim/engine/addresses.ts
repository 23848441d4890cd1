/** Where clients reach a node. */
export function clientAddress(id: string): string {
  return `${id}:7001`
}

/** Where other nodes reach it. */
export function peerAddress(id: string): string {
  return `${id}:8001`
}
