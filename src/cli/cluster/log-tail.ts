import { closeSync, fstatSync, openSync, readSync, statSync } from 'node:fs'

const TAIL_BYTES = 64 * 1024
/** The lowest pino level that is an error. */
const ERROR_LEVEL = 50

/** The current size of a log file in bytes, 0 if there is none. A node started now writes from there on. */
export function logSize(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0
}

/**
 * Finds the reason for a node's end in its log: the last error among the JSON lines. If there is none, the last lines
 * that are not JSON, such as an exception printed by Node.
 * @param from the offset in the file at which this run of the node begins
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
 * Reads from the last line of a node's log how far its start has come. Undefined if that line is about something else
 * or from another process.
 */
export function startProgress(path: string, pid: number): string | undefined {
  const record = lastRecord(path)
  if (record.pid !== pid || typeof record.starting !== 'string') return undefined
  return `${record.starting}, ${String(record.percent)}%`
}

/** The last reason in the log of a node that waits to become a member; undefined if its last line gives none. */
export function waitingReason(path: string): string | undefined {
  const { reason } = lastRecord(path)
  return typeof reason === 'string' ? reason : undefined
}

/** The last line of a log, apart from those of `--slow-ms`. Empty if that is no JSON: half a line, or an exception printed by Node. */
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
