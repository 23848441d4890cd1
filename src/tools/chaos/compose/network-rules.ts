/** Packet loss on the traffic that a node receives from one peer. */
interface InboundFault {
  /** The addresses of the sender. */
  readonly addresses: readonly string[]
  /** The fraction of packets dropped, from 0 to 1. */
  readonly loss: number
}

/** Delay and bandwidth limit on the traffic that a node sends to one peer. */
interface OutboundFault {
  readonly addresses: readonly string[]
  readonly delayMs: number
  /** Infinity means no limit. */
  readonly mbitPerSecond: number
}

/** The iptables chain that holds all fault rules in a node's namespace, and nothing else. */
const CHAIN = 'BALSA-CHAOS'

/** A slow link queues QUEUE_MS milliseconds' worth of its bandwidth, but at least MIN_QUEUE_PACKETS. */
const QUEUE_MS = 200
const MIN_QUEUE_PACKETS = 10
const PACKET_BYTES = 1500

/** Docker's name for a container's network interface. */
const DEVICE = 'eth0'

/**
 * The first bands of `prio` carry the traffic that no filter matches, that is, everything not bound for a slow link.
 */
const DEFAULT_BANDS = 3

/**
 * Builds the input for `iptables-restore --noflush`, which atomically replaces all rules in our chain. The rules only
 * drop packets from other nodes, so clients can still reach the published port.
 */
export function iptablesInput(faults: readonly InboundFault[]): string {
  const rules = faults.flatMap(({ addresses, loss }) =>
    addresses.map((address) => {
      const chance =
        loss >= 1 ? [] : ['-m', 'statistic', '--mode', 'random', '--probability', loss.toFixed(4)]
      return ['-A', CHAIN, '-s', address, ...chance, '-j', 'DROP'].join(' ')
    }),
  )
  return ['*filter', `:${CHAIN} - [0:0]`, ...rules, 'COMMIT', ''].join('\n')
}

/**
 * Builds the input for `tc -batch -` on a device without our qdisc: one band per delay, and the filters that feed it.
 */
export function tcInput(faults: readonly OutboundFault[]): string {
  const bands = faults.map(({ addresses, delayMs, mbitPerSecond }, i) => {
    const band = DEFAULT_BANDS + 1 + i
    return [
      `qdisc add dev ${DEVICE} parent 1:${band} handle ${band}0: netem delay ${delayMs}ms ${netemLimits(delayMs, mbitPerSecond)}`,
      ...addresses.map(
        (address) =>
          `filter add dev ${DEVICE} parent 1: protocol ip prio 1 u32 match ip dst ${address}/32 flowid 1:${band}`,
      ),
    ]
  })
  const root = `qdisc add dev ${DEVICE} root handle 1: prio bands ${DEFAULT_BANDS + faults.length}`
  return [root, ...bands.flat(), ''].join('\n')
}

/**
 * The netem limits of a link. A rate-limited link holds the packets in flight plus a router's queue; others hold
 * 10000.
 */
function netemLimits(delayMs: number, mbitPerSecond: number): string {
  if (mbitPerSecond === Infinity) return 'limit 10000'
  const packets = Math.ceil((mbitPerSecond * 125 * (delayMs + QUEUE_MS)) / PACKET_BYTES)
  return `rate ${Math.round(mbitPerSecond * 1000)}kbit limit ${Math.max(packets, MIN_QUEUE_PACKETS)}`
}

/** `tc` arguments that remove all our qdiscs. */
export const REMOVE_DELAY: readonly string[] = Object.freeze(['qdisc', 'del', 'dev', DEVICE, 'root'])

/**
 * `tc` arguments that test whether the kernel can delay packets. They use `lo`, which carries no traffic between
 * nodes.
 */
export const PROBE_DELAY: readonly string[] = Object.freeze(
  'qdisc add dev lo root netem delay 0ms'.split(' '),
)

/** `tc` arguments that undo PROBE_DELAY. */
export const REMOVE_PROBE_DELAY: readonly string[] = Object.freeze('qdisc del dev lo root'.split(' '))

/** Shell script that routes incoming packets through our chain, unless they already are. */
export const ATTACH_CHAIN_SCRIPT = `iptables --wait -C INPUT -j ${CHAIN} 2>/dev/null || iptables --wait -I INPUT -j ${CHAIN}`

/** Shell script that removes all our rules and qdiscs. Succeeds even if there are none. */
export const CLEAR_SCRIPT = `iptables --wait -F ${CHAIN} 2>/dev/null; tc ${REMOVE_DELAY.join(' ')} 2>/dev/null; true`
