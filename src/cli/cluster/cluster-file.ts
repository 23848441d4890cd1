import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { isProcessAlive, pidFromStatus } from '../../tools/chaos/local/processes.ts'
import type { ClusterStatus } from '../../client/admin/status.ts'
import { parseAddress } from '../../config/address.ts'
import { UsageError } from '../failure.ts'
import { reasonOf } from '../../common/system-errors.ts'

/** A node in `DIR/cluster.json`, which scripts read. */
export interface ClusterFileNode {
  readonly id: string
  /** Null if the node could not be started. */
  readonly pid: number | null
  readonly clientAddress: string
  readonly peerAddress: string
  readonly dataDir: string
  readonly restartCommand: string
}

/** The contents of `DIR/cluster.json`. */
export interface ClusterFile {
  /** Undefined means the default name. A restored cluster has its own name. */
  readonly clusterName: string | undefined
  /** The `host:port` of the relay's control server, if the cluster has a relay. See docs/chaos-reference.md. */
  readonly control?: string | undefined
  /** The URL at which `cluster start` accepts requests from `cluster add` and `cluster remove`. */
  readonly manager?: string | undefined
  /** The nodes that formed the cluster. Undefined if they are the same as the current nodes. */
  readonly founders?: readonly Founder[] | undefined
  readonly nodes: readonly ClusterFileNode[]
}

export type Founder = Pick<ClusterFileNode, 'id' | 'peerAddress'>

const clusterFilePath = (dir: string) => join(dir, 'cluster.json')

/**
 * Reads the nodes that were last started in a directory. Returns undefined if none ever were.
 * @throws UsageError if the file was not written by `cluster start`
 */
export function readClusterFile(dir: string): ClusterFile | undefined {
  let text: string
  try {
    text = readFileSync(clusterFilePath(dir), 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw new UsageError(`${clusterFilePath(dir)} cannot be read: ${reasonOf(error)}`)
  }
  const { nodes, clusterName, founders, manager, restoring } = parseOrEmpty(text)
  if (restoring === true) {
    throw new UsageError(
      `a restore into ${dir} is still running or did not finish. If it is no longer running, empty the directory and restore again`,
    )
  }
  if (Array.isArray(nodes) && nodes.length > 0 && nodes.every(isNode)) {
    return {
      nodes,
      clusterName: typeof clusterName === 'string' ? clusterName : undefined,
      founders: Array.isArray(founders) ? (founders as Founder[]) : undefined,
      manager: typeof manager === 'string' ? manager : undefined,
    }
  }
  throw new UsageError(
    `${clusterFilePath(dir)} was not written by \`balsa cluster start\`. The nodes' data does not depend on it: ` +
      'delete that file and start again with the same --nodes as before',
  )
}

function parseOrEmpty(text: string): {
  readonly nodes?: unknown
  readonly clusterName?: unknown
  readonly founders?: unknown
  readonly manager?: unknown
  readonly restoring?: unknown
} {
  try {
    return (JSON.parse(text) as object | null) ?? {}
  } catch {
    return {} // The caller reports the invalid file and how to fix it.
  }
}

/**
 * Marks an empty directory as having a restore in progress. No cluster can start there until `writeClusterFile`
 * replaces the marker.
 * @throws if the directory is already marked or is not writable
 */
export function markUnfinished(dir: string): void {
  writeFileSync(clusterFilePath(dir), `${JSON.stringify({ restoring: true })}\n`, { flag: 'wx' })
}

/** Removes the marker written by `markUnfinished`. */
export function removeUnfinishedMarker(dir: string): void {
  rmSync(clusterFilePath(dir), { force: true })
}

function isNode(value: unknown): value is ClusterFileNode {
  const node = value as Partial<Record<keyof ClusterFileNode, unknown>> | null
  return (
    typeof node === 'object' &&
    node !== null &&
    typeof node.id === 'string' &&
    typeof node.clientAddress === 'string' &&
    (node.pid === null || typeof node.pid === 'number')
  )
}

/** Builds a node's entry in the file. */
export function fileEntry(
  { id, clientAddress, peerAddress, dataDir, restartCommand }: Omit<ClusterFileNode, 'pid'>,
  pid: number | null,
): ClusterFileNode {
  return { id, pid, clientAddress, peerAddress, dataDir, restartCommand }
}

/** Replaces `DIR/cluster.json` atomically, because a script may read it at any time. */
export function writeClusterFile(dir: string, file: ClusterFile): void {
  const { clusterName, control, manager, founders, nodes } = file
  mkdirSync(dir, { recursive: true })
  const tempPath = `${clusterFilePath(dir)}.new`
  writeFileSync(
    tempPath,
    `${JSON.stringify({ clusterName, control, manager, founders, nodes }, undefined, 2)}\n`,
  )
  renameSync(tempPath, clusterFilePath(dir))
}

/**
 * Returns the running nodes with their current process ids. The id in the file may be out of date, because the node
 * may have been restarted manually.
 * @param getStatus requests the status from the given nodes
 */
export async function runningNodes(
  nodes: readonly ClusterFileNode[],
  getStatus: (endpoints: readonly string[]) => Promise<ClusterStatus>,
): Promise<ClusterFileNode[]> {
  const listening = await Promise.all(nodes.map(({ clientAddress }) => isListening(clientAddress)))
  const candidates = nodes.filter((_, index) => listening[index])
  if (candidates.length === 0) return []
  const statuses = await getStatus(candidates.map(({ clientAddress }) => clientAddress)).then(
    (status) => status.nodes,
    () => [],
  )
  return candidates.flatMap((node) => {
    const reportedPid = statuses
      .map((nodeStatus) => pidFromStatus(node, nodeStatus))
      .find((pid) => pid !== undefined)
    // A node that is hung or still starting does not respond, so fall back to the process id in the file.
    const pid = reportedPid ?? (node.pid !== null && isProcessAlive(node.pid) ? node.pid : undefined)
    return pid === undefined ? [] : [{ ...node, pid }]
  })
}

function isListening(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(parseAddress(address))
    const finish = (listening: boolean) => {
      socket.destroy()
      resolve(listening)
    }
    socket.setTimeout(1000, () => finish(false))
    socket.once('connect', () => finish(true))
    socket.once('error', () => finish(false))
  })
}
