import { realpathSync } from 'node:fs'

/** True if a process with this PID exists, even if another user owns it. */
export function isProcessAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

/** The fields of a node's status that identify its process. */
interface ProcessStatus {
  readonly id: string
  readonly pid: number | null
  /** Null if the node does not report it. */
  readonly dataDir: string | null
}

/**
 * Returns a node's PID from its status. Undefined if the status came from a different node, data directory or
 * machine.
 */
export function pidFromStatus(
  node: { readonly id: string; readonly dataDir: string },
  { id, pid, dataDir }: ProcessStatus,
): number | undefined {
  if (id !== node.id || pid === null || !isProcessAlive(pid)) return undefined
  return dataDir === null || realPath(dataDir) === realPath(node.dataDir) ? pid : undefined
}

function realPath(directory: string): string {
  try {
    return realpathSync(directory)
  } catch {
    return directory
  }
}

/** The program and arguments that run a node's `restartCommand`, which is quoted for a POSIX shell on every system. */
export function restartArguments(command: string, platform = process.platform): string[] {
  // `exec` replaces the shell, so the PID is the node's own.
  if (platform !== 'win32') return ['sh', '-c', `exec ${command}`]
  const words = command.match(/(?:'[^']*'|\\'|[^\s'])+/g) ?? []
  return words.map((word) => word.replaceAll(/'([^']*)'|\\(')/g, '$1$2'))
}
