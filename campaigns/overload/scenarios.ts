import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { request, type IncomingMessage } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { grpcFrame } from '../../bench/etcd/h2load.ts'
import { DATA, firstKeys, keyOf, scaled } from './data.ts'
import { DiscardingConnection, ETCD, openStream, type WatchResponse } from './etcd-api.ts'
import { HEAVY_WRITES } from './heavy-writes.ts'
import type { Scenario, Target } from './scenario.ts'

/** Ordered so that data sets are loaded as rarely as possible. */
export const SCENARIOS: readonly Scenario[] = Object.freeze([
  {
    name: 'watch-resume',
    title: '200 watches resume 10,000 changes back',
    data: 'changes',
    run: resumeWatches,
  },
  { name: 'json-watches', title: 'One 300 KB put to 1,000 JSON watches', run: putToJsonWatches },
  { name: 'connection-flood', title: 'Flood of new connections', run: floodConnections },
  { name: 'watch-flood', title: 'Flood of new watches', run: floodWatches },
  { name: 'write-flood-etcd', title: 'Flood of writes, etcd API', run: floodEtcdWrites },
  {
    name: 'write-flood-library',
    title: 'Flood of writes, library',
    needsLibrary: true,
    run: floodLibraryWrites,
  },
  {
    name: 'large-list',
    title: 'List of 100 MB, with puts on its connection',
    data: 'pods',
    run: listBesidePuts,
  },
  {
    name: 'abandoned-lists',
    title: '30 lists of 61 MB, abandoned after 300 ms',
    data: 'pods',
    run: abandonLists,
  },
  { name: 'json-list', title: 'List of 100 MB as JSON', data: 'pods', run: listAsJson },
  {
    name: 'sorts',
    title: 'Ten sorts of a million keys, limit 1',
    data: 'million',
    isLastOnCluster: true,
    run: sortByModification,
  },
  ...HEAVY_WRITES,
])

const GRPC_HEADER_BYTES = 5
const WRITES_IN_FLIGHT = 1000
const FLOODED_KEYS = 10_000
const MAX_OPEN_CONNECTIONS = 2000

async function resumeWatches({ address, scale, firstRevision }: Target): Promise<string> {
  const count = scaled(200, scale)
  const last = scaled(DATA.changes.keys, scale) - 1
  const stream = openStream<WatchResponse>(address, ETCD.watch.Watch!)
  // Watch the keys that changed last, so that every watch has to scan the whole history.
  for (let i = 0; i < count; i++) {
    stream.write({ createRequest: { key: keyOf('changes', last - i), startRevision: firstRevision } })
  }
  let caughtUp = 0
  for await (const { events, canceled } of stream as AsyncIterable<WatchResponse>) {
    caughtUp += events.length
    if (canceled || caughtUp === count) break
  }
  return `${caughtUp} of ${count} caught up`
}

async function putToJsonWatches({ address, scale }: Target): Promise<string> {
  const key = Buffer.from('route')
  const value = randomBytes(300_000)
  const tally = new Tally()
  const deliveries: Promise<void>[] = []
  await times(scaled(20, scale), async () => {
    for (let i = 0; i < 50; i++) {
      const response = await post(address, '/v3/watch', { create_request: { key: key.toString('base64') } })
      await once(response, 'data')
      deliveries.push(discard(response, (value.length * 4) / 3).then(({ status }) => tally.add(status)))
    }
  })
  const { status } = await new DiscardingConnection(address).call(ETCD.kv.Put!, { key, value })
  if (status !== 'ok') return `put: ${status}`
  await Promise.all(deliveries)
  return `events: ${tally.text()}`
}

async function floodConnections({ address, scale, seconds }: Target): Promise<string> {
  const open: DiscardingConnection[] = []
  return flood(scaled(64, scale), seconds, async () => {
    const connection = new DiscardingConnection(address)
    const { status } = await connection.call(ETCD.kv.Range!, { key: keyOf('flood', 0) })
    if (open.push(connection) > scaled(MAX_OPEN_CONNECTIONS, scale)) open.shift()!.close()
    return status
  })
}

/** Never cancels a watch, like a client that leaks them. */
async function floodWatches({ address, scale, seconds }: Target): Promise<string> {
  const tally = new Tally()
  const method = ETCD.watch.Watch!
  let next = 0
  const createRequest = (): Buffer => {
    // Every other one is a range.
    const rangeEnd = next % 2 === 0 ? undefined : keyOf('idle', next + 1)
    return grpcFrame(method.requestSerialize({ createRequest: { key: keyOf('idle', next++), rangeEnd } }))
  }
  for (let i = 0; i < 8; i++) {
    // grpc-js writes one message at a time, which is too slow for a flood.
    const stream = new DiscardingConnection(address).open(method)
    const create = (count: number): void =>
      void stream.write(Buffer.concat(Array.from({ length: count }, createRequest)))
    let unread = Buffer.alloc(0)
    stream.on('error', () => {}).on('close', () => tally.add('streams closed'))
    stream.on('data', (chunk: Buffer) => {
      unread = Buffer.concat([unread, chunk])
      let responses = 0
      for (; unread.length >= GRPC_HEADER_BYTES; responses++) {
        const end = GRPC_HEADER_BYTES + unread.readUInt32BE(1)
        if (unread.length < end) break
        const { canceled } = method.responseDeserialize(
          unread.subarray(GRPC_HEADER_BYTES, end),
        ) as WatchResponse
        tally.add(canceled ? 'refused' : 'ok')
        unread = unread.subarray(end)
      }
      if (stream.writable) create(responses)
    })
    create(scaled(100, scale))
  }
  await sleep(seconds * 1000)
  return tally.text()
}

function floodEtcdWrites({ address, scale, seconds }: Target): Promise<string> {
  const connections = Array.from({ length: 8 }, () => new DiscardingConnection(address))
  const value = randomBytes(256)
  return flood(scaled(WRITES_IN_FLIGHT, scale), seconds, async (number) => {
    const slot = number % connections.length
    if (!connections[slot]!.isOpen) connections[slot] = new DiscardingConnection(address)
    return (
      await connections[slot]!.call(ETCD.kv.Put!, { key: keyOf('flood', number % FLOODED_KEYS), value })
    ).status
  })
}

async function floodLibraryWrites({ address, scale, seconds, login }: Target): Promise<string> {
  const { BalsaClient, BalsaError } = await import('../../src/index.ts')
  const client = new BalsaClient({ endpoints: [address], login })
  const value = randomBytes(256)
  return flood(scaled(WRITES_IN_FLIGHT, scale), seconds, (number) =>
    client.put(keyOf('flood', number % FLOODED_KEYS), value).then(
      () => 'ok',
      (error: unknown) => (error instanceof BalsaError ? error.code : String(error)),
    ),
  )
}

async function listBesidePuts({ address, scale }: Target): Promise<string> {
  const connection = new DiscardingConnection(address)
  const tally = new Tally()
  const puts: Promise<void>[] = []
  const put = (): void => {
    const call = connection.call(ETCD.kv.Put!, { key: keyOf('flood', 0), value: Buffer.from('small') })
    puts.push(call.then(({ status }) => tally.add(status)))
  }
  const list = connection.call(ETCD.kv.Range!, firstKeys('pods', scaled(DATA.pods.keys, scale)))
  put()
  const timer = setInterval(put, 10)
  const { status, bytes } = await list
  clearInterval(timer)
  await Promise.all(puts)
  return `${status}, ${megabytes(bytes)}; puts: ${tally.text()}`
}

function abandonLists({ address, scale }: Target): Promise<string> {
  return ranges(address, 30, firstKeys('pods', scaled(6100, scale)), 300)
}

async function listAsJson({ address, scale }: Target): Promise<string> {
  const { key, rangeEnd } = firstKeys('pods', scaled(DATA.pods.keys, scale))
  const body = { key: key.toString('base64'), range_end: rangeEnd.toString('base64') }
  const { status, bytes } = await discard(await post(address, '/v3/kv/range', body))
  return `${status}, ${megabytes(bytes)}`
}

function sortByModification({ address, scale }: Target): Promise<string> {
  const all = firstKeys('million', scaled(DATA.million.keys, scale))
  return ranges(address, 10, { ...all, limit: 1, sortOrder: 'DESCEND', sortTarget: 'MOD' })
}

/** Sends the same range from `count` connections at the same time. */
async function ranges(
  address: string,
  count: number,
  range: object,
  abandonAfterMs?: number,
): Promise<string> {
  const tally = new Tally()
  await times(count, async () => {
    tally.add((await new DiscardingConnection(address).call(ETCD.kv.Range!, range, abandonAfterMs)).status)
  })
  return tally.text()
}

async function flood(
  inFlight: number,
  seconds: number,
  call: (number: number) => Promise<string>,
): Promise<string> {
  const end = performance.now() + seconds * 1000
  const tally = new Tally()
  let next = 0
  await times(inFlight, async () => {
    while (performance.now() < end) tally.add(await call(next++))
  })
  return tally.text()
}

async function times(count: number, task: () => Promise<void>): Promise<void> {
  await Promise.all(Array.from({ length: count }, task))
}

function post(address: string, path: string, body: object): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    request(`http://${address}${path}`, { method: 'POST', agent: false }, resolve)
      .on('error', reject)
      .end(JSON.stringify(body))
  })
}

/** Reads a response to its end, or until `enoughBytes` have arrived. */
function discard(
  response: IncomingMessage,
  enoughBytes = Infinity,
): Promise<{ status: string; bytes: number }> {
  let bytes = 0
  return new Promise((resolve) => {
    const end = (status: string): void =>
      resolve({ status: response.statusCode === 200 ? status : `HTTP ${response.statusCode}`, bytes })
    response.on('data', (chunk: Buffer) => (bytes += chunk.length) >= enoughBytes && end('ok'))
    response.on('error', () => end('disconnected'))
    response.on('end', () => end(enoughBytes === Infinity ? 'ok' : 'ended early'))
  })
}

function megabytes(bytes: number): string {
  return `${Math.round(bytes / 1e6)} MB`
}

class Tally {
  readonly #counts = new Map<string, number>()

  add(status: string): void {
    this.#counts.set(status, (this.#counts.get(status) ?? 0) + 1)
  }

  text(): string {
    const parts = [...this.#counts].map(([status, count]) => `${count.toLocaleString('en-US')} ${status}`)
    return parts.join(', ') || 'no response'
  }
}
