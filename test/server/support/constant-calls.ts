import { Agent, type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import type { MethodDefinition } from '@grpc/proto-loader'
import { loadEtcdProtos } from '../../../src/api/etcd/messages.ts'
import { Channel } from '../../../src/rpc/channel.ts'
import type { StreamStatus } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import { loadProtos } from '../../../src/wire/proto.ts'
import { until } from '../../support/until.ts'
import { requestFor } from './every-call.ts'
import { HTTP_PATHS } from '../../../src/api/etcd/json/paths.ts'

type Method = MethodDefinition<object, object>

/** Every method of etcd's API and of Balsa's `Kv`. */
export const METHODS: readonly Method[] = Object.values({
  kv: loadProtos()['balsa.v1.Kv']!,
  ...loadEtcdProtos(),
}).flatMap((service) => ('format' in service ? [] : Object.values(service)))

/**
 * These can outlast a stopping node. Without a root user, `AuthEnable` waits for as long as other calls keep changing
 * users.
 */
const LONG_RUNNING = /\/(Watch|Observe|Exchange|Snapshot|AuthEnable)$/

/** Other codes are about the request, such as for a user that does not exist. */
const FAILURES: readonly number[] = [
  status.UNAVAILABLE,
  status.CANCELLED,
  status.DEADLINE_EXCEEDED,
  status.INTERNAL,
]

type Call = () => Promise<StreamStatus | undefined>
type NamedCall = readonly [name: string, call: Call]

interface Options {
  /** The limit for each protocol. Default: a call of each method. */
  readonly maxInFlight?: number
  /** Whether gRPC calls have the `hasleader` header. Default: true. */
  readonly requiresLeader?: boolean
}

/** Calls every method at one node again and again, through gRPC and the JSON gateway, until it refuses connections. */
export class ConstantCalls implements AsyncDisposable {
  readonly failures = new Set<string>()
  readonly #address: string
  readonly #requiresLeader: boolean
  readonly #channel: Channel
  readonly #agent = new Agent({ keepAlive: true })
  readonly #loops: Promise<void>[] = []
  readonly #counts = new Map<string, number>()
  #isDone = false

  constructor(address: string, { maxInFlight = Infinity, requiresLeader = true }: Options = {}) {
    this.#requiresLeader = requiresLeader
    this.#address = address
    this.#channel = new Channel(address, {})
    const grpc: NamedCall[] = []
    const json: NamedCall[] = []
    for (const method of METHODS.filter(({ path }) => !LONG_RUNNING.test(path))) {
      grpc.push([method.path, () => this.#callGrpc(method)])
      const route = HTTP_PATHS[method.path]?.[0]
      if (route !== undefined) json.push([route, () => this.#callJson(route, method)])
    }
    for (const calls of [grpc, json]) {
      for (const [name] of calls) this.#counts.set(name, 0)
      for (let loop = 0; loop < Math.min(maxInFlight, calls.length); loop++)
        this.#loops.push(this.#repeat(calls.filter((_, i) => i % maxInFlight === loop)))
    }
  }

  /** Resolves once each method has completed another call. */
  async nextRound(): Promise<void> {
    const before = [...this.#counts]
    await until('a call of each method', () =>
      before.every(([name, count]) => this.#counts.get(name) !== count),
    )
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isDone = true
    await Promise.all(this.#loops)
    this.#channel.close()
    this.#agent.destroy()
  }

  async #repeat(calls: readonly NamedCall[]): Promise<void> {
    for (let count = 0; !this.#isDone; count++) {
      const [name, call] = calls[count % calls.length]!
      const failure = await call()
      this.#counts.set(name, count + 1)
      if (failure?.unprocessed === true) return
      if (failure !== undefined && FAILURES.includes(failure.code))
        this.failures.add(`${name}: ${failure.details}`)
    }
  }

  #callGrpc({ path, requestSerialize }: Method): ReturnType<Call> {
    return new Promise((closed) => {
      const stream = this.#channel.stream(
        path,
        { message() {}, closed },
        this.#requiresLeader ? [['hasleader', 'true']] : [],
      )
      stream.send(requestSerialize(requestFor(path)))
      stream.end()
    })
  }

  async #callJson(route: string, { path }: Method): ReturnType<Call> {
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        request(`http://${this.#address}${route}`, { method: 'POST', agent: this.#agent }, resolve)
          .on('error', reject)
          .end(JSON.stringify(requestFor(path)))
      })
      const details = await text(response)
      if (response.statusCode === 200) return undefined
      const body = JSON.parse(details) as { code: number; error?: { code: number } }
      return { code: (body.error ?? body).code, details }
    } catch (error) {
      const { message, syscall } = error as NodeJS.ErrnoException
      return { code: status.UNAVAILABLE, details: message, unprocessed: syscall === 'connect' }
    }
  }
}
