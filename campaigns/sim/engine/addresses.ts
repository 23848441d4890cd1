/** The address at which clients reach a node. */
export function clientAddress(id: string): string {
  return `${id}:7001`
}

/** The address at which other nodes reach a node. */
export function peerAddress(id: string): string {
  return `${id}:8001`
}
