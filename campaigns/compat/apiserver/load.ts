import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { eventually } from '../../../bench/clusters/cluster.ts'
import { History, type Write } from './history.ts'
import type { ApiObject, ApiResponse, KubeApiServer } from './server.ts'
import { Watch } from './watch.ts'

export const CLIENTS = 16

/** The API server watches each kind at one node of its choice. With eight, 96% of runs have one at a given node. */
const COLLECTIONS = [
  '/api/v1/namespaces/default/configmaps',
  '/api/v1/namespaces/default/secrets',
  '/api/v1/namespaces/default/serviceaccounts',
  '/api/v1/namespaces/default/endpoints',
  '/apis/coordination.k8s.io/v1/namespaces/default/leases',
  '/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles',
  '/apis/networking.k8s.io/v1/namespaces/default/networkpolicies',
  '/apis/policy/v1/namespaces/default/poddisruptionbudgets',
]
const EVENTS = '/api/v1/namespaces/default/events'
const LEADER_LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases'

/** The defaults of kube-controller-manager, which exits if it has tried to renew its Lease for `deadlineMs`. */
export const RENEWAL = Object.freeze({ periodMs: 2000, timeoutMs: 5000, deadlineMs: 10_000 })

const REQUEST_TIMEOUT_MS = 20_000
const PROBE_PERIOD_MS = 1000
const WARM_UP_MS = 2000
/** How long the watches have to catch up after the last write. */
const CATCH_UP_MS = 5000

export interface Failure {
  readonly message: string
  /** The time from the last fault before the request's response to that response. */
  readonly afterMs: number
  /** True for a client's last request, so that the run does not show when failures stop. */
  readonly isAtEnd: boolean
}

/** What the API server's clients saw. */
export interface Observations {
  readonly faults: number
  readonly requests: number
  readonly failures: readonly Failure[]
  readonly maxRequestMs: number
  readonly slowestRequest: string
  readonly maxRenewalGapMs: number
  readonly probes: number
  readonly failedProbes: readonly Failure[]
  readonly endedWatches: number
  readonly missingEvents: number
  readonly maxEventDelayMs: number
  /** Writes that were lost or applied twice. */
  readonly anomalies: readonly string[]
}

/** Calls `begin` just before each fault. If one outlasts the call, it returns what ends it. */
export type Inject = (begin: () => void) => Promise<AsyncDisposable | void>

/** Clients of an API server that never retry. */
export class Load {
  readonly #server: KubeApiServer
  readonly #history = new History()
  readonly #faultTimes: number[] = []
  readonly #seen = {
    requests: 0,
    failures: [] as Failure[],
    maxRequestMs: 0,
    slowestRequest: '',
    maxRenewalGapMs: 0,
    probes: 0,
    failedProbes: [] as Failure[],
  }
  #isDone = false

  constructor(server: KubeApiServer) {
    this.#server = server
  }

  /** @throws Error if the run is invalid, as when a request fails before the first fault */
  async through(inject: Inject): Promise<Observations> {
    const watches = await Promise.all(
      COLLECTIONS.map((path) => Watch.open(this.#server, path, this.#history)),
    )
    try {
      const deliveries = await this.#run(inject)
      const endedWatches = watches.filter(({ hasEnded }) => hasEnded).length
      this.#history.listed(await eventually(() => this.#listAll()))
      const anomalies = [...this.#history.anomalies].map(([name, evidence]) => `${name}: ${evidence}`)
      return { ...this.#seen, ...deliveries, faults: this.#faultTimes.length, endedWatches, anomalies }
    } finally {
      this.#isDone = true
      for (const watch of watches) watch[Symbol.dispose]()
    }
  }

  async #run(inject: Inject): Promise<ReturnType<History['deliveries']>> {
    const client = async (index: number): Promise<void> => {
      while (!this.#isDone) await this.#useObject(COLLECTIONS[index % COLLECTIONS.length]!)
    }
    const [fault] = await Promise.all([
      this.#afterWarmUp(inject).finally(() => (this.#isDone = true)),
      this.#renewLease(),
      this.#probe(),
      ...Array.from({ length: CLIENTS }, (_, index) => client(index)),
    ])
    const deliveries = () => this.#history.deliveries(performance.now())
    const deadline = performance.now() + CATCH_UP_MS
    while (deliveries().missingEvents > 0 && performance.now() < deadline) await sleep(100)
    const duringFault = deliveries()
    await fault?.[Symbol.asyncDispose]()
    return duringFault
  }

  async #afterWarmUp(inject: Inject): ReturnType<Inject> {
    await sleep(WARM_UP_MS)
    const [failure] = [...this.#seen.failures, ...this.#seen.failedProbes]
    assert.ok(failure === undefined, `a request failed before any fault: ${failure?.message}`)
    assert.ok(this.#seen.requests > 0, 'no request finished before the first fault')
    Object.assign(this.#seen, { requests: 0, probes: 0, maxRequestMs: 0 })
    return inject(() => this.#faultTimes.push(performance.now()))
  }

  async #useObject(collection: string): Promise<void> {
    const name = randomUUID()
    const path = `${collection}/${name}`
    const metadata = { name, namespace: 'default' }
    const write = async (method: string, to: string, fields?: object): Promise<ApiObject | undefined> => {
      const { status, body } = await this.#send(
        method,
        to,
        fields && { metadata: { ...metadata, ...fields } },
      )
      this.#history.wrote(name, status, performance.now())
      return status < 300 ? (JSON.parse(body) as ApiObject) : undefined
    }
    const created = await write('POST', collection, { annotations: { write: 'ADDED' } })
    if (created === undefined || this.#isDone) return
    const { resourceVersion } = created.metadata
    if (!(await write('PUT', path, { resourceVersion, annotations: { write: 'MODIFIED' } })) || this.#isDone)
      return
    const { status, body } = await this.#send('GET', path)
    if (status === 200) this.#history.read(name, lastWriteOf(JSON.parse(body) as ApiObject))
    else if (status === 404) this.#history.read(name, undefined)
    if (!this.#isDone) await this.#send('POST', EVENTS, { metadata, involvedObject: metadata })
    if (!this.#isDone) await this.#send('GET', `${collection}?limit=10`)
    if (!this.#isDone) await write('DELETE', path)
  }

  async #renewLease(): Promise<void> {
    const name = randomUUID()
    const path = `${LEADER_LEASES}/${name}`
    const renew = async (): Promise<boolean> => {
      const { status, body } = await this.#send('GET', path, undefined, RENEWAL.timeoutMs)
      if (status !== 200) return false
      // The API requires microseconds.
      const spec = { holderIdentity: name, renewTime: new Date().toISOString().replace('Z', '000Z') }
      const lease = { ...(JSON.parse(body) as ApiObject), spec }
      return (await this.#send('PUT', path, lease, RENEWAL.timeoutMs)).status === 200
    }
    await this.#send('POST', LEADER_LEASES, { metadata: { name } })
    for (let renewedAt = performance.now(); !this.#isDone; await sleep(RENEWAL.periodMs)) {
      const isRenewed = await renew()
      this.#seen.maxRenewalGapMs = Math.max(this.#seen.maxRenewalGapMs, performance.now() - renewedAt)
      if (isRenewed) renewedAt = performance.now()
    }
  }

  async #probe(): Promise<void> {
    for (; !this.#isDone; await sleep(PROBE_PERIOD_MS)) {
      const { status, body } = await this.#server.call('GET', '/readyz').catch(noResponse)
      this.#seen.probes++
      if (status !== 200)
        this.#seen.failedProbes.push(
          this.#failure(`/readyz ${status} ${body.match(/^\[-\].*/gm)?.join(' ')}`),
        )
    }
  }

  async #listAll(): Promise<Map<string, Write>> {
    const found = new Map<string, Write>()
    for (const collection of COLLECTIONS) {
      const { status, body } = await this.#server.call('GET', collection)
      assert.equal(status, 200, body)
      for (const item of (JSON.parse(body) as { items: ApiObject[] }).items)
        found.set(item.metadata.name, lastWriteOf(item))
    }
    return found
  }

  async #send(
    method: string,
    path: string,
    object?: object,
    timeoutMs = REQUEST_TIMEOUT_MS,
  ): Promise<ApiResponse> {
    const startedAt = performance.now()
    const query = `${path.includes('?') ? '&' : '?'}timeout=${timeoutMs}ms`
    const { status, body } = await this.#server.call(method, path + query, object).catch(noResponse)
    this.#seen.requests++
    const elapsedMs = performance.now() - startedAt
    if (elapsedMs > this.#seen.maxRequestMs) {
      this.#seen.maxRequestMs = elapsedMs
      this.#seen.slowestRequest = `${method} ${path}, until ${Math.round(this.#sinceFaultMs)} ms after a fault`
    }
    if (status >= 300) {
      const message = /"message":"((?:\\.|[^"\\])*)"/.exec(body)?.[1] ?? body.trim()
      this.#seen.failures.push(this.#failure(`${method} ${status} ${message}`))
    }
    return { status, body }
  }

  #failure(message: string): Failure {
    return { message, afterMs: this.#sinceFaultMs, isAtEnd: this.#isDone }
  }

  get #sinceFaultMs(): number {
    const now = performance.now()
    return now - (this.#faultTimes.at(-1) ?? now)
  }
}

/** The API server closes the connection if a request times out while it writes the response. */
function noResponse({ message }: Error): ApiResponse {
  return { status: 599, body: message }
}

function lastWriteOf({ metadata }: ApiObject): Write {
  return metadata.annotations?.write as Write
}
