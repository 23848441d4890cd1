import { setTimeout } from 'node:timers/promises'
import { byGrpc, lean, type Ask } from '../../test/etcd/support/etcd-client.ts'
import { Watching } from '../../test/etcd/support/watching.ts'
import { type Fields, type Request, STREAMS } from './requests.ts'
import { comparable, inBytes } from './messages.ts'

const PATIENCE_MS = 10_000
/** etcd ignores progress requests while a watch is catching up, so they are repeated at this interval. */
const AGAIN_MS = 50

/** One of the two stores, with its watch streams. */
export class Store implements Disposable {
  readonly #ask: Ask & Disposable
  readonly #streams: readonly WatchStream[]

  constructor(address: string) {
    this.#ask = byGrpc(address)
    this.#streams = STREAMS.map(() => new WatchStream(address))
  }

  /** Resolves to the response, without cluster-specific fields. Requests on a watch stream have no response. */
  answer({ method, fields, stream }: Request): Promise<Fields> {
    if (stream !== undefined) return within(this.#streams[stream]!.ask(fields))
    return within(this.#ask(method, inBytes(fields)).then((answer) => comparable(method, answer)))
  }

  /** Resolves when all watches have delivered everything up to `revision`, which must be newer than the watches. */
  told(revision: number): Promise<Fields> {
    return within(Promise.all(this.#streams.map((stream) => stream.told(revision))).then(() => ({})))
  }

  /** What each watch has delivered, by stream and id. */
  get heard(): ReadonlyMap<string, readonly Fields[]> {
    return new Map(
      this.#streams.flatMap(({ heard }, stream) =>
        [...heard].map(([id, told]) => [`watch ${id} of stream ${stream}`, told] as const),
      ),
    )
  }

  [Symbol.dispose](): void {
    this.#ask[Symbol.dispose]()
    for (const stream of this.#streams) stream[Symbol.dispose]()
  }
}

/** Resolves to the response, or to the reason why there is none. */
async function within(answer: Promise<Fields>): Promise<Fields> {
  const isHere = new AbortController()
  const late = setTimeout(PATIENCE_MS, { failed: `no response in ${PATIENCE_MS / 1000} s` }, isHere)
  try {
    return await Promise.race([answer, late])
  } catch (error) {
    return { failed: String(error) }
  } finally {
    isHere.abort()
    late.catch(() => {})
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
  readonly heard = new Map<string, Fields[]>()
  readonly #watching: Watching
  readonly #open = new Set<string>()
  #created = 0
  /** All watches have delivered everything up to this revision. */
  #progress = 0
  #error: Error | undefined
  #arrived = (): void => {}

  constructor(address: string) {
    this.#watching = new Watching(address)
    this.#listen().catch((error: unknown) => {
      this.#error = error as Error
      this.#arrived()
    })
  }

  /** Sends a request, and resolves once the watch has been created or canceled. */
  async ask(fields: Fields): Promise<Fields> {
    const created = this.#created
    this.#watching.ask(inBytes(fields))
    if ('create_request' in fields) await this.#until(() => this.#created > created)
    const { watch_id: id = 0 } = (fields.cancel_request ?? {}) as { readonly watch_id?: number }
    if ('cancel_request' in fields) await this.#until(() => !this.#open.has(String(id)))
    return {}
  }

  async told(revision: number): Promise<void> {
    const isTold = (): boolean => this.#open.size === 0 || this.#progress >= revision
    while (!isTold()) {
      this.#watching.ask({ progress_request: {} })
      await Promise.race([this.#until(isTold), setTimeout(AGAIN_MS)])
    }
  }

  [Symbol.dispose](): void {
    this.#watching[Symbol.dispose]()
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      if (this.#error !== undefined) throw this.#error
      await new Promise<void>((resolve) => (this.#arrived = resolve))
    }
  }

  async #listen(): Promise<void> {
    for (;;) {
      this.#hear(lean(await this.#watching.next()) as WatchResponse)
      this.#arrived()
    }
  }

  #hear({ header, watch_id: id = '0', events = [], ...rest }: WatchResponse): void {
    const { created = false, canceled = false } = rest
    // The response to the cancellation below.
    if (canceled && !created && !this.#open.has(id)) return
    const told = this.heard.get(id) ?? []
    for (const event of events) told.push(comparable('event', event))
    if (created || canceled) told.push(comparable('', { header, ...rest }))
    else if (id === '-1') this.#progress = Number(header.revision)
    if (told.length > 0) this.heard.set(id, told)
    if (created) this.#created++
    // When the server ends a watch, etcd neither reports progress nor frees the id until the client cancels it too.
    if (canceled && !created) this.#watching.ask({ cancel_request: { watch_id: id } })
    if (canceled) this.#open.delete(id)
    else if (created) this.#open.add(id)
  }
}
