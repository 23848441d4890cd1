import { type ClientHttp2Session, connect } from 'node:http2'
import { ETCD_METHODS } from '../clusters/cluster.ts'
import { threadTimesOf } from '../processes.ts'
import type { Scoreboard } from './scoreboard.ts'
import type { Target } from './target.ts'

/** The contestants take turns after this many puts, so that the machine's noise affects them equally. */
const BURST_PUTS = 100

/** V8 optimizes most of a put's code during the second phase. */
const PHASES = Object.freeze([
  { name: '1 to 1,000', puts: 1000 },
  { name: '1,001 to 4,000', puts: 3000 },
  { name: '4,001 to 5,500', puts: 1500 },
])

export const SERIAL_PUTS = PHASES.reduce((sum, { puts }) => sum + puts, 0)

const MESSAGE = ETCD_METHODS.put.requestSerialize({ key: Buffer.from('duel'), value: Buffer.alloc(100, 'x') })
const BODY = Buffer.concat([Buffer.of(0, 0, 0, 0, MESSAGE.length), MESSAGE])

/** Times puts that are sent back to back, and the CPU time that those of the last phase take. */
export async function measureSerial(
  targets: readonly Target[],
  scores: Scoreboard,
  signal: AbortSignal,
): Promise<void> {
  // A call fails with its session's error.
  const sessions = targets.map(({ member }) => connect(`http://${member.address}`).on('error', () => {}))
  try {
    for (const phase of PHASES) {
      for (let burst = 0; burst < phase.puts / BURST_PUTS; burst++) {
        for (const [i, target] of targets.entries()) {
          signal.throwIfAborted()
          const recordCpu = phase === PHASES.at(-1) ? startCpuMeter(target, scores) : undefined
          scores.add(
            `Puts ${phase.name}, back to back (ms)`,
            target.label,
            ...(await timeBurst(sessions[i]!)),
          )
          recordCpu?.()
        }
      }
    }
  } finally {
    for (const session of sessions) session.destroy()
  }
}

/** Returns a function to call after a burst. */
function startCpuMeter({ label, member, system }: Target, scores: Scoreboard): () => void {
  const nodes = [member, ...system.nodes.filter(({ id }) => id !== member.id)]
  const before = nodes.map(({ pid }) => threadTimesOf(pid))
  return () => {
    for (const [i, { pid }] of nodes.entries()) {
      const role = i === 0 ? 'the leader' : 'a follower'
      const after = threadTimesOf(pid)
      scores.add(`CPU per such put at ${role} (µs)`, label, (after.allUs - before[i]!.allUs) / BURST_PUTS)
      // Go has no main thread in this sense.
      const mainUs = system.name === 'balsa' ? after.mainUs - before[i]!.mainUs : NaN
      scores.add(`… on the main thread of ${role} (µs)`, label, mainUs / BURST_PUTS)
    }
  }
}

async function timeBurst(session: ClientHttp2Session): Promise<number[]> {
  const times: number[] = []
  while (times.length < BURST_PUTS) {
    const startedAt = performance.now()
    await put(session)
    times.push(performance.now() - startedAt)
  }
  return times
}

/** Uses Node's HTTP/2 directly, because a gRPC client's own time would make the contestants look more alike. */
function put(session: ClientHttp2Session): Promise<void> {
  const headers = {
    ':method': 'POST',
    ':path': ETCD_METHODS.put.path,
    'content-type': 'application/grpc',
    te: 'trailers',
  }
  return new Promise((resolve, reject) => {
    const settle = (fields: Record<string, unknown>): void => {
      if (fields['grpc-status'] === '0') resolve()
      else if ('grpc-status' in fields) reject(new Error(`a put failed: ${String(fields['grpc-message'])}`))
    }
    session
      .request(headers)
      .on('response', settle)
      .on('trailers', settle)
      .on('error', reject)
      .resume()
      .end(BODY)
  })
}
