import { setTimeout } from 'node:timers/promises'
import { byGrpc, omitEmpty, type EtcdCall } from '../../test/api/etcd/support/etcd-client.ts'
import { Watching } from '../../test/api/etcd/support/watching.ts'
import { type Fields, type Request, STREAMS } from './requests.ts'
import { comparable, withBytes } from './messages.ts'

const RESPONSE_TIMEOUT_MS = 10_000
/** etcd ignores progress requests while a watch is catching up, so they are repeated at this interval. */
const PROGRESS_RETRY_MS = 50

/** One of the two stores, with its watch streams. */
export class Store implements Disposable {
  readonly #call: EtcdCall & Disposable
  readonly #streams: readonly WatchStream[]

  constructor(address: string) {
    this.#call = byGrpc(address)
    this.#streams = STREAMS.map(() => new WatchStream(address))
  }

  /** Resolves to the response, without cluster-specific fields. Requests on a watch stream have no response. */
  send({ method, fields, stream }: Request): Promise<Fields> {
    if (stream !== undefined) return withTimeout(this.#streams[stream]!.send(fields))
    return withTimeout(this.#call(method, withBytes(fields)).then((response) => comparable(method, response)))
  }

  /** Resolves when all watches have delivered everything up to `revision`, which must be newer than the watches. */
  waitForRevision(revision: number): Promise<Fields> {
    return withTimeout(
      Promise.all(this.#streams.map((stream) => stream.waitForRevision(revision))).then(() => ({})),
    )
  }

  /** What each watch has delivered, by stream and id. */
  get received(): ReadonlyMap<string, readonly Fields[]> {
    return new Map(
      this.#streams.flatMap(({ received }, stream) =>
        [...received].map(([id, told]) => [`watch ${id} of stream ${stream}`, told] as const),
      ),
    )
  }

  [Symbol.dispose](): void {
    this.#call[Symbol.dispose]()
    for (const stream of this.#streams) stream[Symbol.dispose]()
  }
}

/** Resolves to the response, or to the reason why there is none. */
async function withTimeout(response: Promise<Fields>): Promise<Fields> {
  const done = new AbortController()
  const timeout = setTimeout(
    RESPONSE_TIMEOUT_MS,
    { failed: `no response in ${RESPONSE_TIMEOUT_MS / 1000} s` },
    done,
  )
  try {
    return await Promise.race([response, timeout])
  } catch (error) {
    return { failed: String(error) }
  } finally {
    done.abort()
    timeout.catch(() => {})
  }
}

interface WatchResponse extends Fields {
  readonly header: { readonly revision?: string }
  readonly watch_id?: string
  readonly created?: boolean
  readonly canceled?: boolean
  readonly events?: readonly Fields[]
}

/** A watch stream. The server decides how to batch events into responses, so they are recorded individually. */
class WatchStream implements Disposable {
  /** Creations, events and cancellations, by watch id. */
  readonly received = new Map<string, Fields[]>()
  readonly #stream: Watching
  readonly #open = new Set<string>()
  #created = 0
  /** All watches have delivered everything up to this revision. */
  #progress = 0
  #error: Error | undefined
  #wake = (): void => {}

  constructor(address: string) {
    this.#stream = new Watching(address)
    this.#listen().catch((error: unknown) => {
      this.#error = error as Error
      this.#wake()
    })
  }

  /** Sends a request, and resolves once the watch has been created or canceled. */
  async send(fields: Fields): Promise<Fields> {
    const created = this.#created
    this.#stream.send(withBytes(fields))
    if ('create_request' in fields) await this.#until(() => this.#created > created)
    const { watch_id: id = 0 } = (fields.cancel_request ?? {}) as { readonly watch_id?: number }
    if ('cancel_request' in fields) await this.#until(() => !this.#open.has(String(id)))
    return {}
  }

  async waitForRevision(revision: number): Promise<void> {
    const isCaughtUp = (): boolean => this.#open.size === 0 || this.#progress >= revision
    while (!isCaughtUp()) {
      this.#stream.send({ progress_request: {} })
      await Promise.race([this.#until(isCaughtUp), setTimeout(PROGRESS_RETRY_MS)])
    }
  }

  [Symbol.dispose](): void {
    this.#stream[Symbol.dispose]()
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      if (this.#error !== undefined) throw this.#error
      await new Promise<void>((resolve) => (this.#wake = resolve))
    }
  }

  async #listen(): Promise<void> {
    for (;;) {
      this.#onResponse(omitEmpty(await this.#stream.next()) as WatchResponse)
      this.#wake()
    }
  }

  #onResponse({ header, watch_id: id = '0', events = [], ...rest }: WatchResponse): void {
    const { created = false, canceled = false } = rest
    // The response to the cancellation below.
    if (canceled && !created && !this.#open.has(id)) return
    const told = this.received.get(id) ?? []
    for (const event of events) told.push(comparable('event', event))
    if (created || canceled) told.push(comparable('', { header, ...rest }))
    else if (id === '-1') this.#progress = Number(header.revision)
    if (told.length > 0) this.received.set(id, told)
    if (created) this.#created++
    // When the server ends a watch, etcd neither reports progress nor frees the id until the client cancels it too.
    if (canceled && !created) this.#stream.send({ cancel_request: { watch_id: id } })
    if (canceled) this.#open.delete(id)
    else if (created) this.#open.add(id)
  }
}
