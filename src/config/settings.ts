import type { NodeId } from '../raft/types.ts'
import { LARGEST_REQUEST_BYTES } from '../wire/message-size.ts'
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
    'The certificate for clients, as PEM. All these files are read again when they change.',
  ),
  tlsKey: optional('file', 'none', 'The key of that certificate.'),
  tlsCa: optional(
    'file',
    'none',
    "The certificate authority (CA) of the clients' certificates. With it, a client can identify itself by its certificate.",
  ),
  tlsCrl: optional(
    'file',
    'none',
    'Revoked client certificates, as PEM: one list for each CA in `--tls-ca`.',
  ),
  tlsClientAuth: onOff(false, 'Whether clients need a certificate from `--tls-ca`.'),
  peerTlsCert: optional(
    'file',
    'none: no TLS',
    "The certificate for other nodes. It must name the node's id and the host of `--peer-advertise`.",
  ),
  peerTlsKey: optional('file', 'none', 'The key of that certificate.'),
  peerTlsCa: optional(
    'file',
    'none',
    "The CA of the nodes' certificates. Only nodes with a certificate from this CA can connect to the peer port.",
  ),
  peerTlsCrl: optional(
    'file',
    'none',
    'Revoked node certificates, as PEM: one list for each CA in `--peer-tls-ca`.',
  ),
})

/**
 * All settings of a node. A new one is declared here and nowhere else: `peerListen` is the key in a configuration file
 * and in `NodeConfig`, `--peer-listen` the flag and `BALSA_PEER_LISTEN` the variable. The table in
 * docs/configuration.md is written by its test.
 */
export const SETTINGS = Object.freeze({
  id: text('id', '`n1` without `--peers`', "This node's name within the cluster.", parseNodeId),
  data: text('dir', 'balsa-data/<id>', 'Where this node keeps its data.', notEmpty),
  listen: text(
    'host:port',
    '127.0.0.1:7001',
    'Where it accepts clients. Port 0 lets the system choose.',
    listenAddress,
  ),
  peerListen: text('host:port', '127.0.0.1:8001', 'Where it accepts other nodes.', listenAddress),
  /** Port 0 means the one that was chosen for `listen`. */
  advertise: text(
    'host:port',
    'as `--listen`; where that is 0.0.0.0 or [::], the host of `--peer-advertise`',
    'Where clients reach it.',
    dialAddress,
  ),
  /** Port 0 means the one that was chosen for `peerListen`. Only a cluster of one node can have it. */
  peerAdvertise: text(
    'host:port',
    'its entry in `--peers`; without one as `--peer-listen`',
    'Where other nodes reach it.',
    dialAddress,
  ),
  healthListen: optional(
    'host:port',
    'none',
    'Where it also answers `/livez`, `/readyz` and `/metrics`, always without TLS: for probes that have no certificate.',
    listenAddress,
  ),
  peers: {
    placeholder: 'n1=host:port,…',
    description:
      'All nodes of the cluster, including this one, each with the address where the others reach it.',
    defaultText: 'none: a cluster of one node',
    defaultValue: undefined,
    parse: parseMembers,
  } satisfies Setting<ReadonlyMap<NodeId, string>>,
  join: optional(
    'host:port',
    'none: the nodes of `--peers` found a cluster',
    'Joins an existing cluster through the client address of any member. Ignored once the node has data.',
    dialAddress,
  ),
  joinAs: either(
    ['voter', 'learner'],
    'With `--join`: a voter votes once it has caught up; a learner gets all data, but does not vote.',
  ),
  clusterName: {
    ...text(
      'name',
      'balsa',
      'The name of the cluster. Nodes of clusters with different names refuse each other. It cannot change later.',
      notEmpty,
    ),
    defaultValue: 'balsa',
  },
  cors: {
    placeholder: 'origin,…',
    description:
      'The websites whose pages may use the JSON API from a browser, such as `https://app.example.com`. Pages of all others are refused.',
    defaultText: 'none',
    defaultValue: new Set(),
    parse: parseOrigins,
  } satisfies Setting<ReadonlySet<string>>,
  writeMode: either(
    ['raft', 'nilext'],
    'With `nilext`, clients may ask for fast writes, which take one round trip. Set it on all nodes.',
  ),
  ...TLS_SETTINGS,
  followTlsCa: optional('file', 'none', 'The CA of the cluster that this one follows, if that has TLS.'),
  followTlsCert: optional('file', 'none', 'The client certificate that this node shows to that cluster.'),
  followTlsKey: optional('file', 'none', 'The key of that certificate.'),
  followUser: optional('name', 'none', 'The user as whom this node reads the cluster that it follows.'),
  followPasswordFile: optional('file', 'none', 'The file with the password of that user.'),
  heartbeatMs: milliseconds(100, 60_000, 'The time between two heartbeats of the leader, in milliseconds.'),
  electionMs: milliseconds(
    1000,
    600_000,
    'The election time-out: how long a follower waits for the leader before it stands for election, in milliseconds. Each wait is random, from one to two times this. At least 3 heartbeats.',
  ),
  drainMs: milliseconds(
    0,
    600_000,
    'When the node is told to stop, it reports that it is not ready, but serves for this long, in milliseconds, so that balancers send new clients elsewhere.',
    0,
  ),
  maxKeyBytes: bytes(64 * KIB, [1, MIB], 'The longest key that can be put.'),
  maxValueBytes: bytes(1.5 * MIB, [1, LARGEST_REQUEST_BYTES], 'The largest value.'),
  maxRequestBytes: bytes(
    4 * MIB,
    [KIB, LARGEST_REQUEST_BYTES],
    'The largest request. It must have room for the longest key with the largest value.',
  ),
  maxWaitingProposals: count(
    65_536,
    10_000_000,
    'How many writes may wait to be committed. More are refused at once.',
  ),
  maxWaitingBytes: bytes(
    64 * MIB,
    [KIB, 64 * GIB],
    'How many bytes of writes may wait to be committed. At least one request.',
  ),
  maxUnwrittenBytes: bytes(
    256 * MIB,
    [KIB, 64 * GIB],
    'Memory for applied changes that are not in a checkpoint yet. Above it, the node refuses writes and stops applying.',
  ),
  checkpointIntervalMs: milliseconds(
    5000,
    3_600_000,
    'The time between two checkpoints, which write applied changes to the state on disk, in milliseconds.',
  ),
  checkpointBytes: bytes(
    8 * MIB,
    [KIB, 16 * GIB],
    'A checkpoint is written sooner if this much has changed.',
  ),
  logTailBytes: bytes(
    8 * MIB,
    [KIB, 64 * GIB],
    'How much of the end of the log stays in memory, for the followers.',
  ),
  logKeepBytes: bytes(
    64 * MIB,
    [0, 1024 * GIB],
    'How much of the log before the last checkpoint stays on disk. A follower that has missed more is sent the whole state.',
  ),
  cacheBytes: bytes(32 * MIB, [0, 32 * GIB], 'Memory for values that were read or written recently.'),
  maxConnections: count(
    10_000,
    1_000_000,
    'How many client connections this node accepts. It accepts fewer if the limit of open files is too low.',
  ),
  minFreeBytes: bytes(
    256 * MIB,
    [0, 64 * GIB],
    'If the disk of `--data` has less free space than this, writes are refused. Reads and deletes still work. 0: never.',
  ),
  autoCompaction: onOff(
    true,
    'Whether the leader deletes old history by itself. The next three settings say how much it keeps.',
  ),
  /** Infinity: history goes only when it takes too much space. So does that of `historyMs`. */
  historyRevisions: {
    ...count(
      10_000,
      1_000_000_000_000,
      'At least this many of the newest revisions stay readable, within `--max-history-bytes`. Older ones are deleted.',
    ),
    defaultText: 'all; 10000 with `--history-ms`',
    defaultValue: Infinity,
  },
  historyMs: {
    ...milliseconds(
      5 * 60_000,
      365 * 24 * 3_600_000,
      'Revisions stay readable for at least this long, in milliseconds of cluster time, within `--max-history-bytes`. Older ones are deleted.',
    ),
    defaultText: 'for ever; 300000 with `--history-revisions`',
    defaultValue: Infinity,
  },
  /** Infinity: see `HistoryLimit`. */
  maxHistoryBytes: {
    ...bytes(
      512 * MIB,
      [MIB, 1024 * GIB],
      'About the most history that is kept. It overrides the previous two settings.',
    ),
    defaultText: 'a tenth of the smallest disk, up to 1GiB; 512MiB with one of the previous two',
    defaultValue: Infinity,
  },
  scrubIntervalMs: milliseconds(
    6 * 3_600_000,
    30 * 24 * 3_600_000,
    'The pause between two scans of all data for damage, in milliseconds.',
  ),
  scrubBytesPerSecond: bytes(
    8 * MIB,
    [0, 64 * GIB],
    'The most that such a scan reads in a second. 0: no scans.',
  ),
  compareStatesMs: milliseconds(
    10_000,
    24 * 3_600_000,
    'How often the node compares the hash of its state with those of the others, in milliseconds.',
  ),
  warmUp: onOff(
    true,
    'Whether the node runs its own code on a store that it throws away before it serves. Else its first thousand calls are slower.',
  ),
  audit: onOff(false, 'Whether the node logs who changed what. The log level does not matter.'),
  slowMs: milliseconds(
    100,
    3_600_000,
    'Requests, disk writes, rounds and pauses that take longer are logged, in milliseconds. 0: none.',
    0,
  ),
  logLevel: {
    placeholder: 'level',
    description: `The log level: ${LOG_LEVELS.join(', ')}.`,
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
      `"${text}" is not a node id; use up to 63 letters, digits, dots, dashes and underscores, such as n1`,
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
      `"${given}" means every address of the machine; give one to which others can connect`,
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
      `"${text}" is a pattern; name each website that may use the store, such as https://app.example.com`,
    )
  // Extensions of browsers and apps have schemes of their own.
  const isOrigin = /^[a-z][a-z\d+.-]*:\/\/[^\s/?#@]+\/?$/i.test(text) && URL.canParse(text)
  if (!isOrigin)
    throw new SettingProblem(
      `"${text}" is not an origin; give scheme://host or scheme://host:port, such as https://app.example.com`,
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
      if (members.has(id)) throw new SettingProblem(`${id} is there twice; every node needs its own id`)
      const owner = owners.get(address)
      if (owner !== undefined) {
        throw new SettingProblem(`${owner} and ${id} have the same address ${address}; give each its own`)
      }
      if (isWildcard(parsed.host)) {
        throw new SettingProblem(
          `${id} has the address ${address}, to which no other node can connect; give its host`,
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
      'it is empty; give every node of the cluster, this one included, or leave it out',
    )
  }
  return members
}

function parseLogLevel(text: string): LogLevel {
  const level = LOG_LEVELS.find((name) => name === text)
  if (level === undefined)
    throw new SettingProblem(`"${text}" is not a log level; give one of ${LOG_LEVELS.join(', ')}`)
  return level
}
