import { join } from 'node:path'
import { flagOf, SETTING_KEYS, TLS_SETTINGS, type SettingKey } from '../../config/settings.ts'
import { variableNames, variableOf } from '../../config/variables.ts'
import { quoteForSh } from '../input/shell-words.ts'
import { PEER_PORT_OFFSET } from './ports.ts'

/** The default size and first client port of a local cluster. */
export const DEFAULT_NODES = 3
export const DEFAULT_BASE_PORT = 7001

/** A node's id and addresses. */
export interface NodeAddresses {
  readonly id: string
  readonly clientAddress: string
  readonly peerAddress: string
}

/** Everything needed to start one node of a local cluster. */
export interface NodeLayout extends NodeAddresses {
  readonly dataDir: string
  readonly logFile: string
  /** The arguments for `balsa` that start the node. */
  readonly args: readonly string[]
  /** A shell command for starting the node manually. */
  readonly restartCommand: string
}

interface LayoutOptions extends SharedSettings {
  readonly nodes: number
  readonly basePort: number
}

/** The settings shared by all nodes of a local cluster. */
interface SharedSettings {
  /** An absolute path, so that `restartCommand` works from any directory. */
  readonly dir: string
  /** Undefined means the default name. */
  readonly clusterName?: string | undefined
  /** The executable and leading arguments that run this CLI. */
  readonly self: readonly string[]
  readonly env: Readonly<Record<string, string | undefined>>
  /** The address at which node `from` reaches node `to`. Set if the nodes are connected through a relay. */
  readonly route?: ((from: string, to: string) => string) | undefined
  /** A node's certificate flags. Set if the cluster uses TLS. */
  readonly tls?: ((id: string) => readonly string[]) | undefined
}

/** Settings that the local cluster determines for each node. The environment cannot override them. */
const MANAGED_SETTINGS: ReadonlySet<SettingKey> = new Set([
  'id',
  'data',
  'listen',
  'peerListen',
  'advertise',
  'peerAdvertise',
  'peers',
  'clusterName',
  'healthListen',
  'drainMs',
  ...(Object.keys(TLS_SETTINGS) as (keyof typeof TLS_SETTINGS)[]),
])

/** Environment variables that must not be passed on to a node of a local cluster. */
export const MANAGED_VARIABLES: readonly string[] = Object.freeze([
  'BALSA_CONFIG',
  ...[...MANAGED_SETTINGS].flatMap((key) => variableNames(flagOf(key))),
])

/** The id and addresses of the node with this number and client port. */
export function addressesOf(number: number, port: number): NodeAddresses {
  const [clientAddress, peerAddress] = [port, port + PEER_PORT_OFFSET].map((each) => `127.0.0.1:${each}`)
  return { id: `n${number}`, clientAddress: clientAddress!, peerAddress: peerAddress! }
}

/** The nodes n1, n2, … on consecutive ports. */
export function consecutiveAddresses(basePort: number, nodes: number): NodeAddresses[] {
  return Array.from({ length: nodes }, (_, index) => addressesOf(index + 1, basePort + index))
}

/** Plans the nodes n1, n2, … of a new local cluster: addresses, directories and arguments. */
export function layoutCluster({ nodes, basePort, ...shared }: LayoutOptions): NodeLayout[] {
  const addresses = consecutiveAddresses(basePort, nodes)
  return layoutNodes(addresses, addresses, shared)
}

/** Plans the given nodes. Those that are not founders join the others. */
export function layoutNodes(
  addresses: readonly NodeAddresses[],
  founders: readonly Pick<NodeAddresses, 'id' | 'peerAddress'>[],
  { dir, clusterName, self, env, route, tls }: SharedSettings,
): NodeLayout[] {
  const peersOf = (self: string) =>
    founders
      .map(({ id, peerAddress }) => `${id}=${id === self || !route ? peerAddress : route(self, id)}`)
      .join(',')
  return addresses.map(({ id, clientAddress, peerAddress }) => {
    const dataDir = join(dir, id)
    const args = ['serve', '--id', id, '--data', dataDir, '--listen', clientAddress, '--peer-listen']
    args.push(peerAddress)
    if (founders.some((founder) => founder.id === id)) args.push('--peers', peersOf(id))
    else args.push('--join', addresses.find((other) => other.id !== id)?.clientAddress ?? clientAddress)
    if (clusterName !== undefined) args.push('--cluster-name', clusterName)
    args.push(...(tls?.(id) ?? []), ...flagsFromEnv(env))
    return Object.freeze({
      id,
      clientAddress,
      peerAddress,
      dataDir,
      logFile: join(dir, `${id}.log`),
      args: Object.freeze(args),
      restartCommand: [...self, ...args].map(quoteForSh).join(' '),
    })
  })
}

/**
 * Converts the remaining settings in the environment to flags, so that a node restarted from another terminal keeps
 * them.
 */
function flagsFromEnv(env: Readonly<Record<string, string | undefined>>): string[] {
  return SETTING_KEYS.filter((key) => !MANAGED_SETTINGS.has(key)).flatMap((key) => {
    const flag = flagOf(key)
    const variable = variableOf(flag, env)
    return variable === undefined ? [] : [`--${flag}`, variable.value]
  })
}
