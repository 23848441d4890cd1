import { closeSync, fstatSync, openSync, readSync, statSync } from 'node:fs'

const TAIL_BYTES = 64 * 1024
/** The lowest pino level that counts as an error. */
const ERROR_LEVEL = 50

/** The current size of a log file in bytes, or 0 if it does not exist. A node started now writes from this offset. */
export function logSize(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0
}

/**
 * Finds the reason for a node's exit in its log: the last error among the JSON lines or, failing that, the last
 * non-JSON lines, such as an exception printed by Node.
 * @param from the file offset at which this run of the node starts
 */
export function lastError(path: string, from: number): string | undefined {
  const lines = readTail(path, from)
    .split('\n')
    .filter((line) => line.trim() !== '')
  const records = lines.map(parseRecord)
  const error = records.findLast((record) => record !== undefined && record.level >= ERROR_LEVEL)
  if (error) return error.text
  const plain = lines.filter((_, index) => !records[index])
  return plain.length > 0 ? plain.slice(-3).join('\n') : undefined
}

/**
 * Reads a node's startup progress from the last line of its log. Returns undefined if that line is about something
 * else or is from another process.
 */
export function startupProgress(path: string, pid: number): string | undefined {
  const record = lastRecord(path)
  if (record.pid !== pid || typeof record.starting !== 'string') return undefined
  return `${record.starting}, ${String(record.percent)}%`
}

/** The reason why a joining node is still waiting, from the last line of its log. Undefined if that line has none. */
export function waitingReason(path: string): string | undefined {
  const { reason } = lastRecord(path)
  return typeof reason === 'string' ? reason : undefined
}

/**
 * The last line of a log, ignoring `--slow-ms` lines. Empty if it is not JSON, such as a partial line or an exception
 * printed by Node.
 */
function lastRecord(path: string): Readonly<Record<string, unknown>> {
  try {
    const line =
      readTail(path, 0)
        .trimEnd()
        .split('\n')
        .findLast((each) => !each.includes('"slow":')) ?? ''
    return (JSON.parse(line) as Record<string, unknown> | null) ?? {}
  } catch {
    return {}
  }
}

function readTail(path: string, from: number): string {
  try {
    const file = openSync(path, 'r')
    try {
      const { size } = fstatSync(file)
      const start = Math.max(from, size - TAIL_BYTES)
      const buffer = Buffer.alloc(Math.max(0, size - start))
      return buffer.toString('utf8', 0, readSync(file, buffer, 0, buffer.length, start))
    } finally {
      closeSync(file)
    }
  } catch {
    return ''
  }
}

function parseRecord(line: string): { level: number; text: string } | undefined {
  try {
    const record = JSON.parse(line) as { level?: unknown; msg?: unknown; err?: { message?: unknown } } | null
    if (typeof record?.level !== 'number') return undefined
    const parts = [record.msg, record.err?.message].filter((part) => typeof part === 'string' && part !== '')
    return { level: record.level, text: [...new Set(parts)].join(': ') }
  } catch {
    return undefined
  }
}
