import type { NodeId } from '../raft/types.ts'
import { LARGEST_REQUEST_BYTES, MAX_VALUE_BYTES } from '../wire/message-size.ts'
import { formatAddress, isWildcard, parseAddress } from './address.ts'
import {
  bytes,
  count,
  either,
  GIB,
  KIB,
  MIB,
  milliseconds,
  notEmpty,
  onOff,
  optional,
  SettingProblem,
  text,
  type Setting,
} from './setting-kinds.ts'

/** The log levels, with pino's names. */
export const LOG_LEVELS = ['fatal', 'error', 'warn', 'info', 'debug', 'trace', 'silent'] as const
type LogLevel = (typeof LOG_LEVELS)[number]

/** The settings for TLS. */
export const TLS_SETTINGS = Object.freeze({
  tlsCert: optional(
    'file',
    'none: no TLS',
    'Certificate for the client port, as PEM. TLS files are reloaded when they change.',
  ),
  tlsKey: optional('file', 'none', 'Private key for `--tls-cert`.'),
  tlsCa: optional('file', 'none', 'Certificate authority (CA) for client certificates.'),
  tlsCrl: optional('file', 'none', 'Revocation lists, one for each CA in `--tls-ca`.'),
  tlsClientAuth: onOff(false, 'Require a client certificate from `--tls-ca`.'),
  peerTlsCert: optional(
    'file',
    'none: no TLS',
    "Certificate for the peer port. It must name the node's id and `--peer-advertise` host.",
  ),
  peerTlsKey: optional('file', 'none', 'Private key for `--peer-tls-cert`.'),
  peerTlsCa: optional(
    'file',
    'none',
    'Only nodes with a certificate from this CA can connect to the peer port.',
  ),
  peerTlsCrl: optional('file', 'none', 'Revocation lists, one for each CA in `--peer-tls-ca`.'),
})

/**
 * All settings of a node. A new one is declared here and nowhere else: `peerListen` is the key in a configuration file
 * and in `NodeConfig`, `--peer-listen` the flag and `BALSA_PEER_LISTEN` the variable. The table in
 * docs/configuration.md is written by its test.
 */
export const SETTINGS = Object.freeze({
  id: text('id', '`n1` without `--peers`', "This node's id in the cluster.", parseNodeId),
  data: text('dir', 'balsa-data/<id>', 'Data directory.', notEmpty),
  listen: text(
    'host:port',
    '127.0.0.1:7001',
    'Bind address for clients. Port 0 picks a free port.',
    listenAddress,
  ),
  peerListen: text('host:port', '127.0.0.1:8001', 'Bind address for other nodes.', listenAddress),
  /** Port 0 means the one that was chosen for `listen`. */
  advertise: text(
    'host:port',
    '`--listen`, with the `--peer-advertise` host replacing 0.0.0.0 or [::]',
    'Address that clients connect to.',
    dialAddress,
  ),
  /** Port 0 means the one that was chosen for `peerListen`. Only a cluster of one node can have it. */
  peerAdvertise: text(
    'host:port',
    'its `--peers` entry, or `--peer-listen`',
    'Address that other nodes connect to.',
    dialAddress,
  ),
  healthListen: optional(
    'host:port',
    'none',
    'Extra address for `/livez`, `/readyz` and `/metrics`, always without TLS.',
    listenAddress,
  ),
  peers: {
    placeholder: 'n1=host:port,…',
    description: 'Ids and peer addresses of all founding nodes, including this one.',
    defaultText: 'none: a single node',
    defaultValue: undefined,
    parse: parseMembers,
  } satisfies Setting<ReadonlyMap<NodeId, string>>,
  join: optional(
    'host:port',
    'none: `--peers` form a new cluster',
    'Client address of any member of the cluster to join. Ignored once the node has data.',
    dialAddress,
  ),
  joinAs: either(['voter', 'learner'], 'Role after `--join`. A learner receives all data but does not vote.'),
  clusterName: {
    ...text(
      'name',
      'balsa',
      'Permanent name of the cluster. Nodes with different names reject each other.',
      notEmpty,
    ),
    defaultValue: 'balsa',
  },
  cors: {
    placeholder: 'origin,…',
    description: 'Origins allowed to use the JSON API from a browser, such as `https://app.example.com`.',
    defaultText: 'none',
    defaultValue: new Set(),
    parse: parseOrigins,
  } satisfies Setting<ReadonlySet<string>>,
  writeMode: either(['raft', 'nilext'], '`nilext` allows fast writes. Set it on all nodes.'),
  ...TLS_SETTINGS,
  followTlsCa: optional('file', 'none', "CA of a standby's source cluster."),
  followTlsCert: optional('file', 'none', 'Client certificate for the source cluster.'),
  followTlsKey: optional('file', 'none', 'Private key for `--follow-tls-cert`.'),
  followUser: optional('name', 'none', 'User name for the source cluster.'),
  followPasswordFile: optional('file', 'none', 'File containing the password for `--follow-user`.'),
  heartbeatMs: milliseconds(100, 60_000, 'Heartbeat interval.'),
  electionMs: milliseconds(
    1000,
    600_000,
    'Election timeout, randomized to between one and two times this. At least 3 heartbeats.',
  ),
  drainMs: milliseconds(0, 600_000, 'How long a stopping node keeps serving after it reports not ready.', 0),
  maxKeyBytes: bytes(64 * KIB, [1, MIB], 'Maximum key size.'),
  maxValueBytes: bytes(
    1.5 * MIB,
    [1, MAX_VALUE_BYTES],
    'Maximum value size. If only `--max-request-bytes` is set, it is derived from that.',
  ),
  maxRequestBytes: bytes(
    4 * MIB,
    [KIB, LARGEST_REQUEST_BYTES],
    'Maximum request size. Must fit the largest key and value. If not set, the etcd API is limited to `--max-value-bytes`.',
  ),
  maxTxnOps: count(
    128,
    10_000,
    'Maximum number of conditions, or operations per branch, in an etcd API transaction.',
  ),
  /** Infinity: unknown, as for a node inside another program. */
  memory: {
    ...bytes(
      GIB,
      [192 * MIB, 64 * 1024 * GIB],
      'Memory the node may use. Below 4GiB, the default cache and buffer sizes shrink to fit.',
    ),
    defaultText: "the cgroup's limit, or the machine's memory",
    defaultValue: Infinity,
  },
  maxWaitingProposals: count(
    65_536,
    10_000_000,
    'Maximum number of writes awaiting commit. Further writes are rejected.',
  ),
  maxWaitingBytes: bytes(
    64 * MIB,
    [KIB, 64 * GIB],
    'Maximum size of writes awaiting commit. Must fit one request.',
  ),
  maxUnwrittenBytes: bytes(
    256 * MIB,
    [KIB, 64 * GIB],
    'Memory for changes awaiting a checkpoint. Above it, the node rejects writes and stops applying. Must fit one checkpoint.',
  ),
  checkpointIntervalMs: milliseconds(
    5000,
    3_600_000,
    'Interval between checkpoints, which write applied changes to disk.',
  ),
  checkpointBytes: bytes(8 * MIB, [KIB, 16 * GIB], 'Size of pending changes that triggers an early checkpoint.'),
  logTailBytes: bytes(8 * MIB, [KIB, 64 * GIB], 'Recent log kept in memory for followers.'),
  logKeepBytes: bytes(
    64 * MIB,
    [0, 1024 * GIB],
    'Log kept on disk before the last checkpoint. A follower further behind gets a snapshot.',
  ),
  cacheBytes: bytes(32 * MIB, [0, 32 * GIB], 'Size of the value cache.'),
  maxConnections: count(
    10_000,
    1_000_000,
    'Maximum client connections; fewer if the open file limit is too low.',
  ),
  minFreeBytes: bytes(
    256 * MIB,
    [0, 64 * GIB],
    'Free disk space below which writes are rejected, except deletes. 0 disables the check.',
  ),
  autoCompaction: onOff(true, 'Compact old history automatically, according to the next three settings.'),
  /** Infinity: history goes only when it takes too much space. So does that of `historyMs`. */
  historyRevisions: {
    ...count(10_000, 1_000_000_000_000, 'Minimum number of revisions to keep.'),
    defaultText: 'all; 10000 with `--history-ms`',
    defaultValue: Infinity,
  },
  historyMs: {
    ...milliseconds(5 * 60_000, 365 * 24 * 3_600_000, 'Minimum time to keep revisions, in cluster time.'),
    defaultText: 'forever; 300000 with `--history-revisions`',
    defaultValue: Infinity,
  },
  /** Infinity: see `HistoryLimit`. */
  maxHistoryBytes: {
    ...bytes(
      512 * MIB,
      [MIB, 1024 * GIB],
      'Approximate cap on history. Overrides the previous two settings.',
    ),
    defaultText: 'a tenth of the smallest disk, up to 1GiB; 512MiB if either of the previous two is set',
    defaultValue: Infinity,
  },
  scrubIntervalMs: milliseconds(
    6 * 3_600_000,
    30 * 24 * 3_600_000,
    'Pause between scans that check all data for damage.',
  ),
  scrubBytesPerSecond: bytes(8 * MIB, [0, 64 * GIB], 'Read rate limit for those scans. 0 disables them.'),
  compareStatesMs: milliseconds(
    10_000,
    24 * 3_600_000,
    'Interval for comparing state hashes with other nodes.',
  ),
  warmUp: onOff(
    true,
    'Warm up the JIT compiler if the node is idle after startup, so that occasional calls are faster.',
  ),
  audit: onOff(false, 'Log who changed what, regardless of the log level.'),
  slowMs: milliseconds(100, 3_600_000, 'Threshold for logging slow operations. 0 disables it.', 0),
  logLevel: {
    placeholder: 'level',
    description: `Log level: ${LOG_LEVELS.join(', ')}.`,
    defaultText: 'info',
    defaultValue: 'info',
    parse: parseLogLevel,
  } satisfies Setting<LogLevel>,
})

export type SettingKey = keyof typeof SETTINGS

/** The keys in the order of the table. */
export const SETTING_KEYS: readonly SettingKey[] = Object.freeze(Object.keys(SETTINGS) as SettingKey[])

/** The type of each setting's value. */
export type ValuesOf<S> = { readonly [K in keyof S]: S[K] extends Setting<infer T> ? T : never }

/** The flag of a setting without its dashes: `peer-listen` for `peerListen`. */
export function flagOf(key: SettingKey): string {
  return key.replaceAll(/[A-Z]/g, (capital) => `-${capital.toLowerCase()}`)
}

function parseNodeId(text: string): NodeId {
  if (!/^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/.test(text)) {
    throw new SettingProblem(
      `"${text}" is not a valid node id; use up to 63 letters, digits, dots, dashes and underscores, such as n1`,
    )
  }
  return text
}

function listenAddress(given: string): string {
  return formatAddress(parseAddress(given, 0))
}

function dialAddress(given: string): string {
  const address = parseAddress(given)
  if (isWildcard(address.host)) {
    throw new SettingProblem(
      `"${given}" is a wildcard address; use one that others can connect to`,
    )
  }
  return formatAddress(address)
}

/** The origins as browsers write them. */
function parseOrigins(text: string): ReadonlySet<string> {
  const given = text.split(',').map((part) => part.trim())
  return new Set(given.filter((part) => part !== '').map(parseOrigin))
}

function parseOrigin(text: string): string {
  if (text.includes('*'))
    throw new SettingProblem(
      `"${text}" contains a wildcard; list each allowed origin, such as https://app.example.com`,
    )
  // Extensions of browsers and apps have schemes of their own.
  const isOrigin = /^[a-z][a-z\d+.-]*:\/\/[^\s/?#@]+\/?$/i.test(text) && URL.canParse(text)
  if (!isOrigin)
    throw new SettingProblem(
      `"${text}" is not a valid origin; use scheme://host or scheme://host:port, such as https://app.example.com`,
    )
  const { protocol, host } = new URL(text)
  return `${protocol}//${host}`
}

function parseMembers(text: string): ReadonlyMap<NodeId, string> {
  const members = new Map<NodeId, string>()
  const owners = new Map<string, NodeId>()
  const problems: string[] = []
  for (const part of text.split(',').filter((piece) => piece.trim() !== '')) {
    try {
      const equals = part.indexOf('=')
      if (equals < 0) {
        throw new SettingProblem(`"${part.trim()}" is not id=host:port, such as n1=127.0.0.1:8001`)
      }
      const id = parseNodeId(part.slice(0, equals).trim())
      const parsed = parseAddress(part.slice(equals + 1))
      const address = formatAddress(parsed)
      if (members.has(id)) throw new SettingProblem(`duplicate id ${id}; each node needs a unique id`)
      const owner = owners.get(address)
      if (owner !== undefined) {
        throw new SettingProblem(`${owner} and ${id} have the same address ${address}; each node needs a unique address`)
      }
      if (isWildcard(parsed.host)) {
        throw new SettingProblem(
          `${id} has the wildcard address ${address}, which other nodes cannot connect to; use its host name or IP`,
        )
      }
      members.set(id, address)
      owners.set(address, id)
    } catch (error) {
      if (!(error instanceof SettingProblem)) throw error
      problems.push(error.message)
    }
  }
  if (problems.length > 0) throw new SettingProblem(problems.join('; '))
  if (members.size === 0) {
    throw new SettingProblem(
      'must not be empty; list all nodes, including this one, or omit the setting',
    )
  }
  return members
}

function parseLogLevel(text: string): LogLevel {
  const level = LOG_LEVELS.find((name) => name === text)
  if (level === undefined)
    throw new SettingProblem(`"${text}" is not a valid log level; expected one of ${LOG_LEVELS.join(', ')}`)
  return level
}
