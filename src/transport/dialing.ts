import type { Clock } from '../common/clock.ts'
import type { AddressHints } from '../rpc/address-hints.ts'
import type { DialOptions } from '../rpc/dialed-connection.ts'
import { DialedStream } from '../rpc/client-stream.ts'
import { Hosts } from '../rpc/hosts.ts'
import type { KeepaliveOptions } from '../rpc/keepalive.ts'
import type { Dial } from '../rpc/message-stream.ts'
import type { DialTls } from '../rpc/tls/dialer.ts'
import { MAX_MESSAGE_BYTES } from '../wire/message-size.ts'
import { connectMethod, pingMethod, snapshotMethod } from '../wire/services.ts'
import { NODE_HEADER, nodeHeaderOf } from './hello.ts'
import type { PeerIdentity } from './transport.ts'

/**
 * The number of bytes that a node may send before its peer has read them. HTTP/2's default of 64 KiB would be slow on
 * high-latency links, and much more than this would delay heartbeats on slow ones.
 */
export const PEER_WINDOW_BYTES = 1024 * 1024

/**
 * How far the window may grow for entries and snapshots. These streams are never paused, and their senders limit what
 * is in flight, so that takes no further memory.
 */
export const MAX_PEER_WINDOW_BYTES: ReadonlyMap<string, number> = new Map(
  [connectMethod, snapshotMethod].map(({ path }) => [path, 8 * 1024 * 1024]),
)

/**
 * Keepalive options for peer connections. Both ends send pings, so they detect a dead connection within 1.5 election
 * timeouts even if it is never reset, as when packets are dropped or the other process is paused.
 *
 * @param electionMs the election timeout, in milliseconds
 */
export function peerKeepalive(electionMs: number, clock: Clock): KeepaliveOptions {
  return { everyMs: Math.ceil(electionMs / 2), timeoutMs: electionMs, clock, exceptPath: pingMethod.path }
}

/**
 * The options for connections from `self` to other nodes.
 *
 * @param electionMs the election timeout, in milliseconds
 * @param tls default: no TLS
 */
export function peerDialOptions(
  self: PeerIdentity,
  electionMs: number,
  clock: Clock,
  tls?: DialTls,
): DialOptions {
  return {
    tls,
    maxMessageBytes: MAX_MESSAGE_BYTES,
    windowBytes: PEER_WINDOW_BYTES,
    keepalive: peerKeepalive(electionMs, clock),
    hosts: new Hosts(),
    headers: { [NODE_HEADER]: nodeHeaderOf(self) },
  }
}

/** Opens streams to other nodes. Only a network with DNS has `hints`. */
export type PeerDial = Dial & { readonly hints?: AddressHints | undefined }

/** Opens streams to other nodes, each on its own connection. The transport decides when to redial. */
export function dialPeers(options: DialOptions): PeerDial {
  const dial: Dial = (address, path, listener) => {
    const keepalive = path === options.keepalive?.exceptPath ? undefined : options.keepalive
    const checksIdentity = path === connectMethod.path
    const maxWindowBytes = MAX_PEER_WINDOW_BYTES.get(path)
    return new DialedStream(
      address,
      path,
      { ...options, keepalive, checksIdentity, maxWindowBytes },
      listener,
    )
  }
  return Object.assign(dial, { hints: options.hosts?.hints })
}
