import { readFileSync } from 'node:fs'
import type { Server as HttpServer } from 'node:http'
import type { Logger } from 'pino'
import { systemClock, type Clock, sleep } from '../common/clock.ts'
import type { NodeConfig } from '../config/config.ts'
import { formatAddress, isWildcard, parseAddress } from '../config/address.ts'
import { ConfigurationError, NotReadyError } from '../common/errors.ts'
import { NodeBacklog } from '../rpc/backlog.ts'
import { ClientAccounts } from '../rpc/client-accounts.ts'
import { OpenConnections, type ConnectionRules } from '../rpc/open-connections.ts'
import { Server } from '../rpc/server.ts'
import type { Scheduler } from '../common/scheduler.ts'
import type { PeerGuard } from './peer-guard.ts'
import { PEER_WINDOW_BYTES, peerKeepalive, MAX_PEER_WINDOW_BYTES } from '../transport/dialing.ts'
import { MAX_MESSAGE_BYTES } from '../wire/message-size.ts'
import { statusMethod } from '../wire/services.ts'
import type { CallerGate } from './caller-gate.ts'
import { NodeCertificates } from './certificates.ts'
import { newPageServer } from './pages.ts'
import type { ErrorHandler } from '../common/error-handler.ts'
import { peerStackOf } from './peer-stack.ts'

/**
 * A unary message may exceed the request size limit by this many bytes, to allow for headers and fields from newer
 * versions.
 */
const MESSAGE_OVERHEAD_BYTES = 1024 * 1024

/** The flow-control window: how many bytes a client may send before this node has read them. */
const CLIENT_WINDOW_BYTES = 1024 * 1024

/** How often clients are pinged, in milliseconds. Some vanish without closing their connection. */
const CLIENT_KEEPALIVE_MS = 30_000
/** A client that does not respond to a ping within this time is considered gone, in milliseconds. */
const CLIENT_PING_TIMEOUT_MS = 20_000

/** Served even above the connection limit. Otherwise a full node would look dead and be restarted. */
const ALWAYS_SERVED: ReadonlySet<string> = new Set(['/grpc.health.v1.Health/Check', statusMethod.path])

/** Streams that only their clients end. They reopen them at another node, so a stopping node does not wait. */
const OPEN_ENDED = /\/(?:Exchange|Watch|LeaseKeepAlive|ServerReflectionInfo)$/

/** A port, with its server and its connections. */
export interface Port {
  readonly server: Server
  readonly connections: OpenConnections
}

/** The client port, once it is listening. */
export interface ClientPort extends Port {
  /** The bound address, as `host:port`. */
  readonly address: string
  /** The TLS setup of both ports. */
  readonly certificates: NodeCertificates
  /** Serves non-gRPC requests on this port. */
  readonly pages: HttpServer
  readonly accounts: ClientAccounts
  /** Tracks unread responses on both ports. */
  readonly backlog: NodeBacklog
  /** Closes the port immediately. For use before a node is attached to it. */
  close(): void
}

interface ClientPortDeps {
  readonly gate: CallerGate | undefined
  readonly logger: Logger
  readonly onError: ErrorHandler
  readonly scheduler: Scheduler
}

/**
 * Listens for clients. Handlers must be added in the same turn of the event loop in which this resolves.
 *
 * @param peers the number of other nodes
 * @throws ConfigurationError if the certificates or the address cannot be used, NotReadyError if the address does not
 *   become available
 */
export async function openClientPort(
  config: NodeConfig,
  { gate, logger, onError, scheduler }: ClientPortDeps,
  peers: number,
): Promise<ClientPort> {
  const { clock } = scheduler
  const certificates = await NodeCertificates.load(config, { clock, logger })
  const openFiles = openFilesLimit()
  const rules = rulesForClients(config.maxConnections, openFiles, peers)
  if (rules.max < config.maxConnections) {
    const fields = { maxConnections: rules.max, openFiles }
    logger.info(fields, 'the open file limit allows fewer client connections than --max-connections')
  }
  const connections = new OpenConnections(rules, { clock, logger })
  const backlog = new NodeBacklog(config.responseBytes, clock)
  const pages = newPageServer()
  const accounts = new ClientAccounts(clock, gate !== undefined)
  const server = new Server({
    accounts,
    connections,
    backlog,
    maxRequestBytes: config.maxRequestBytes + MESSAGE_OVERHEAD_BYTES,
    maxMessageBytes: MAX_MESSAGE_BYTES,
    refusalOf(headers, connection, account) {
      const path = headers.get(':path')!
      if (ALWAYS_SERVED.has(path)) return undefined
      return connections.refusalOf(connection) ?? gate?.refusalOf(path, account)
    },
    isOpenEnded: (path) => OPEN_ENDED.test(path),
    windowBytes: CLIENT_WINDOW_BYTES,
    keepalive: { everyMs: CLIENT_KEEPALIVE_MS, timeoutMs: CLIENT_PING_TIMEOUT_MS, clock },
    pages,
    onError,
    scheduler,
    tls: certificates.clients?.acceptor,
  })
  const close = (): void => {
    server.destroy()
    pages.close()
    certificates.close()
  }
  try {
    const address = await listenOn(server, config.listen, '--listen', { logger })
    return { server, connections, address, certificates, pages, accounts, backlog, close }
  } catch (error) {
    close()
    throw error
  }
}

/** Creates the peer port, which is not listening yet. Its requests are those that other nodes forward. */
export function newPeerPort(
  config: NodeConfig,
  { logger, onError }: { readonly logger: Logger; readonly onError: ErrorHandler },
  peerGuard: PeerGuard,
  { backlog, certificates }: ClientPort,
): Port {
  const clock = systemClock()
  const connections = new OpenConnections(rulesForPeers(peerGuard), { clock, logger })
  const server = new Server({
    connections,
    backlog,
    forwarded: true,
    onError,
    maxRequestBytes: MAX_MESSAGE_BYTES,
    maxMessageBytes: MAX_MESSAGE_BYTES,
    refusalOf: (headers, connection) => peerGuard.refusalOf(headers, connection),
    windowBytes: PEER_WINDOW_BYTES,
    maxWindowBytes: MAX_PEER_WINDOW_BYTES,
    keepalive: peerKeepalive(config.electionMs, clock),
    stack: peerStackOf(config)?.server,
    tls: certificates.nodes?.acceptor,
  })
  return { server, connections }
}

/**
 * The file descriptors that a node needs under load: for its log, its state, a snapshot transfer, and Node.js itself.
 */
const OWN_FILES = 64

/** The connections for each peer: for messages, for forwarded requests in both directions, and for snapshots. */
const FILES_PER_PEER = 8

/** The share of the process's open files that LevelDB may use for its tables. */
const TABLE_FILES_SHARE = 0.2

/** The maximum number of peer port connections not yet known to come from a peer. */
const MAX_UNIDENTIFIED = 16

/**
 * The maximum number of client connections beyond the limit. They stay open briefly, so that clients receive the
 * refusal.
 */
const MAX_SPARE = 256

/**
 * The maximum number of files and sockets this process may have open; Infinity if unknown. Node.js raises the soft
 * limit to the hard limit at startup.
 */
function openFilesLimit(): number {
  try {
    const [, soft] = /^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8')) ?? []
    return soft === undefined ? Infinity : Number(soft)
  } catch {
    return Infinity // not Linux
  }
}

/**
 * The rules for client connections. They leave enough file descriptors for the log, the state and the peers.
 *
 * @param configured the value of `--max-connections`
 * @param openFiles the process's open file limit
 * @param peers the number of other nodes
 */
export function rulesForClients(configured: number, openFiles: number, peers: number): ConnectionRules {
  const reserved = OWN_FILES + FILES_PER_PEER * peers + MAX_UNIDENTIFIED
  const free = Math.max(Math.floor(openFiles * (1 - TABLE_FILES_SHARE)) - reserved, 2)
  const max = Math.floor(Math.min(configured, free * 0.9))
  const refusal =
    `this node has reached its limit of ${max} client connections (--max-connections, or fewer if the open file ` +
    'limit is low): close unused connections, or use another node'
  return { max, spare: Math.floor(Math.min(free - max, MAX_SPARE)), refusal }
}

/** The rules for the peer port. Peers can always connect. */
function rulesForPeers(peerGuard: PeerGuard): ConnectionRules {
  return {
    max: 0,
    spare: MAX_UNIDENTIFIED,
    alwaysAdmitted: (connection) => peerGuard.isPeer(connection),
    refusal: 'this is the peer port, which keeps connections only from peers that this node has accepted',
  }
}

/**
 * How long to wait for an address, in milliseconds. A machine's addresses and DNS may come up only after the node has
 * started.
 */
const ADDRESS_WAIT_MS = 30_000
/** The delay between attempts, in milliseconds. */
const RETRY_DELAY_MS = 250

/** Errors for an address that this machine does not have, or a name that cannot be resolved. */
const TRANSIENT_ERRORS: ReadonlySet<string | undefined> = new Set([
  'EADDRNOTAVAIL',
  'ENOTFOUND',
  'EAI_AGAIN',
  'EAI_FAIL',
  'EAI_NODATA',
  'EAI_NONAME',
])

/** Errors for an IPv6 socket if the kernel was built or booted without IPv6, or a sandbox forbids it. */
const NO_IPV6_ERRORS: ReadonlySet<string | undefined> = new Set(['EAFNOSUPPORT', 'EPROTONOSUPPORT'])

export interface ListenDeps {
  readonly logger: Pick<Logger, 'warn'>
  /** Default: the system clock, which keeps the process alive while waiting. */
  readonly clock?: Clock
}

/**
 * Listens on an address, waiting for it if the machine does not have it yet. Resolves to the address with the bound
 * port. `[::]` accepts both IPv6 and IPv4, and becomes 0.0.0.0 on a machine without IPv6.
 *
 * @param flag the flag that sets the address
 * @throws NotReadyError if the address does not become available, ConfigurationError if it cannot be used
 */
export async function listenOn(
  server: Pick<Server, 'listen'>,
  address: string,
  flag: string,
  { logger, clock = systemClock({ keepAlive: true }) }: ListenDeps,
): Promise<string> {
  const { host, port } = parseAddress(address, 0)
  const deadline = clock.now() + ADDRESS_WAIT_MS
  for (let attempt = 1; ; attempt++) {
    try {
      return formatAddress({ host, port: await server.listen(host, port) })
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      const problem = `Cannot listen on ${address}: ${message}.`
      if (NO_IPV6_ERRORS.has(code) && host.includes(':')) {
        if (isWildcard(host)) return listenOn(server, `0.0.0.0:${port}`, flag, { logger, clock })
        const advice = `This machine has no IPv6: use an IPv4 address for ${flag}`
        throw new ConfigurationError(`${problem} ${advice}`, { cause: error })
      }
      if (!TRANSIENT_ERRORS.has(code)) {
        const advice = `Stop the process that uses the port, or choose another port with ${flag}`
        throw new ConfigurationError(`${problem} ${advice}`, { cause: error })
      }
      if (clock.now() >= deadline) {
        const advice = `This machine does not have that address: restart the node once it does, or correct ${flag}`
        throw new NotReadyError(`${problem} ${advice}`, { cause: error })
      }
      if (attempt === 1) logger.warn(`${problem} Waiting for the ${flag} address to become available`)
    }
    await sleep(clock, RETRY_DELAY_MS)
  }
}
