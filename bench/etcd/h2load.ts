import { spawn } from 'node:child_process'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { percentileOf } from '../statistics.ts'

/** The summary that h2load prints when it finishes. */
export interface Summary {
  readonly succeeded: number
  /** Requests that failed, errored, timed out, or returned a status other than 2xx. */
  readonly errors: number
  /** The total size of the response bodies. */
  readonly dataBytes: number
}

/** A response as recorded in h2load's log file. */
export interface LoggedResponse {
  readonly status: number
  readonly microseconds: number
}

/** The result of a run of unary calls. Latencies are in milliseconds. */
export interface UnaryResult {
  readonly opsPerSecond: number
  readonly p50: number
  readonly p95: number
  readonly p99: number
  readonly p999: number
  readonly errors: number
  readonly acknowledged: number
  readonly dataBytes: number
}

export interface UnaryLoad {
  /** host:port */
  readonly address: string
  /** Such as /balsa.v1.Kv/Put. */
  readonly path: string
  /** One serialized request per process, because h2load sends the same body repeatedly. */
  readonly messages: readonly Uint8Array[]
  /** The total across all processes. Must be at least the number of messages. */
  readonly inFlight: number
  /** Connections per process, which share its concurrent calls equally. Defaults to 1. */
  readonly connections?: number | undefined
  /** Calls per second on each connection. Default: as many as possible. */
  readonly rate?: number | undefined
  readonly authorization?: string
  readonly seconds: number
  /** The directory for request bodies and logs. */
  readonly dir: string
}

/** Frames a message for gRPC: the compression flag (off), the length, and the message. */
export function grpcFrame(message: Uint8Array): Buffer {
  const frame = Buffer.alloc(5 + message.length)
  frame.writeUInt32BE(message.length, 1)
  frame.set(message, 5)
  return frame
}

/**
 * Parses h2load's output.
 * @throws Error if the format is unexpected
 */
export function parseSummary(output: string): Summary {
  const requests =
    /^requests: .* (\d+) done, (\d+) succeeded, (\d+) failed, (\d+) errored, (\d+) timeout$/m.exec(output)
  const codes = /^status codes: (\d+) 2xx, (\d+) 3xx, (\d+) 4xx, (\d+) 5xx$/m.exec(output)
  const data = /^traffic: .*\((\d+)\) data$/m.exec(output)
  if (!requests || !codes || !data) throw new Error(`unexpected output from h2load:\n${output}`)
  // h2load may count a request in several categories, so their sum can be too high but never too low.
  const failed = Math.max(Number(requests[3]), Number(requests[4]) + Number(requests[5]))
  const otherCodes = Number(codes[2]) + Number(codes[3]) + Number(codes[4])
  return {
    succeeded: Math.min(Number(requests[2]), Number(codes[1])),
    errors: Math.max(failed, otherCodes),
    dataBytes: Number(data[1]),
  }
}

/** Parses h2load's --log-file, which has one line per request: start time, status, and duration. */
export function parseLog(log: string): LoggedResponse[] {
  const responses: LoggedResponse[] = []
  for (const line of log.split('\n')) {
    const [, status, microseconds] = line.split('\t')
    if (microseconds !== undefined) {
      responses.push({ status: Number(status), microseconds: Number(microseconds) })
    }
  }
  return responses
}

/** Merges the results of concurrent h2load processes. */
export function merge(
  summaries: readonly Summary[],
  responses: readonly LoggedResponse[],
  seconds: number,
): UnaryResult {
  const sum = (pick: (summary: Summary) => number): number =>
    summaries.reduce((total, summary) => total + pick(summary), 0)
  const successful = responses.filter(({ status }) => status >= 200 && status < 300)
  const sorted = Float64Array.from(successful, ({ microseconds }) => microseconds).sort()
  const milliseconds = (percent: number): number =>
    sorted.length === 0 ? 0 : percentileOf(sorted, percent) / 1000
  const acknowledged = sum(({ succeeded }) => succeeded)
  return {
    opsPerSecond: Math.round(acknowledged / seconds),
    p50: milliseconds(50),
    p95: milliseconds(95),
    p99: milliseconds(99),
    p999: milliseconds(99.9),
    errors: sum(({ errors }) => errors),
    acknowledged,
    dataBytes: sum(({ dataBytes }) => dataBytes),
  }
}

/** Runs one h2load process per message, concurrently. */
export async function unaryLoad(load: UnaryLoad): Promise<UnaryResult> {
  const processCount = load.messages.length
  const runs = load.messages.map((message, i) => {
    // The remainder goes to the first processes.
    const inFlight = Math.floor(load.inFlight / processCount) + (i < load.inFlight % processCount ? 1 : 0)
    return runOne(load, message, inFlight, join(load.dir, `h2load-${i}`))
  })
  const results = await Promise.all(runs)
  return merge(
    results.map(({ summary }) => summary),
    results.flatMap(({ responses }) => responses),
    load.seconds,
  )
}

async function runOne(
  load: UnaryLoad,
  message: Uint8Array,
  inFlight: number,
  file: string,
): Promise<{ summary: Summary; responses: LoggedResponse[] }> {
  await writeFile(`${file}.body`, grpcFrame(message))
  await rm(`${file}.log`, { force: true })
  const { authorization, connections = 1, rate } = load
  const args = [
    ...['--clients', `${connections}`, '--max-concurrent-streams', `${inFlight / connections}`],
    ...['--duration', `${load.seconds}`],
    ...['--data', `${file}.body`, '--log-file', `${file}.log`],
    ...['--header', 'content-type: application/grpc', '--header', 'te: trailers'],
    ...(authorization === undefined ? [] : ['--header', `authorization: ${authorization}`]),
    ...(rate === undefined ? [] : ['--rps', `${rate}`]),
    `http://${load.address}${load.path}`,
  ]
  const child = spawn('h2load', args, { stdio: ['ignore', 'pipe', 'pipe'] })
  let output = ''
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  child.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()))
  const code = await new Promise((resolve, reject) => {
    child.once('error', reject)
    child.once('close', resolve)
  })
  if (code !== 0) throw new Error(`h2load exited with code ${String(code)}:\n${output}`)
  return { summary: parseSummary(output), responses: parseLog(await readFile(`${file}.log`, 'utf8')) }
}
