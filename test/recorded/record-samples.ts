// The part of `record-recovery.ts` that records tokens, jobs, undo files and a client's stream, for `samples.test.ts`.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import {
  connect,
  createServer,
  type Http2Stream,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2'
import type { AddressInfo } from 'node:net'
import type { BalsaClient, JobInfo } from '../../src/index.ts'
import { exchangeMethod } from '../../src/wire/services.ts'
import { AUDIENCE, IdentityProvider } from '../support/identity-provider.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { type Installation, ISSUER_PORT, type Node, ROOT } from './installation.ts'
import { packDirectory } from './recording.ts'
import { DAY_MS } from '../../src/common/units.ts'

/** A gRPC message starts with a flag and its length. */
const PREFIX_BYTES = 5

/** A checkpoint would change the files of a running node while they are read. */
const NO_CHECKPOINTS = ['--checkpoint-interval-ms', '3600000']

export interface Samples {
  readonly recordedAtMs: number
  /** For the directory `tokens`. `derived` was issued with `signed`, and `external` by an identity provider. */
  readonly tokens: Readonly<Record<'signed' | 'derived' | 'revoked' | 'external' | 'keyId', string>>
  /** The release's listing of the directory `jobs`. */
  readonly jobs: readonly JobInfo[]
  /** An undo file for the directory `undo`. */
  readonly undo: string
  /** For the directory `stream`. */
  readonly frames: readonly Frame[]
}

/** A message of an Exchange stream, in hexadecimal. */
type Frame = readonly [sender: 'client' | 'node', hex: string]

/** Returns the recordings by name. */
export async function recordSamples(
  release: Installation,
  Client: typeof BalsaClient,
): Promise<Map<string, string>> {
  const files = new Map<string, string>()
  const start = async (name: string, ...flags: string[]): Promise<RecordedNode> => {
    const data = temporaryDirectory()
    const node = await release.start(data, 'recorded', undefined, ...NO_CHECKPOINTS, ...flags)
    return { ...node, saveDirectory: () => void files.set(`${name}.json`, packDirectory(data)) }
  }
  using tap = new StreamTap()
  const address = await tap.listen()
  const tapped = await start('stream', '--advertise', address)
  tap.port = tapped.port
  await useStream(tapped, new Client({ endpoints: [address] }))
  const samples: Samples = {
    frames: tap.frames,
    undo: await recordUndo(await start('undo')),
    jobs: await recordJobs(await start('jobs')),
    tokens: await recordTokens(await start('tokens'), Client),
    recordedAtMs: Date.now(),
  }
  return files.set('samples.json', JSON.stringify(samples))
}

interface RecordedNode extends Node {
  saveDirectory(): void
}

async function recordTokens(node: RecordedNode, Client: typeof BalsaClient): Promise<Samples['tokens']> {
  const { endpoints } = node.operator
  await using provider = await IdentityProvider.start(undefined, ISSUER_PORT)
  await node.client.put('greeting', 'hello')
  await node.balsa('user', 'add', ROOT.user, ROOT.password)
  await node.balsa('issuer', 'add', 'ci', '--url', provider.url, '--audience', AUDIENCE)
  await node.balsa('issuer', 'bind', 'ci', '--claim', 'sub=web', '--role', 'root')
  await node.balsa('auth', 'enable')
  await using root = new Client({ endpoints, login: ROOT })
  const [signed, revoked] = [(await root.issueToken()).token, (await root.issueToken()).token]
  await root.revokeToken(revoked)
  await using holder = new Client({ endpoints, login: { token: signed } })
  const derived = (await holder.issueToken()).token
  const external = await provider.token()
  await using workload = new Client({ endpoints, login: { token: external } })
  await workload.get('greeting')
  const keyId = (await root.accessControl({ tokens: true })).tokens!.keys[0]!.id
  await root.close()
  await node.stop()
  node.saveDirectory()
  return { signed, derived, revoked, external, keyId }
}

async function recordJobs(node: RecordedNode): Promise<JobInfo[]> {
  const { client } = node
  const fail = () => Promise.reject(new Error('the database is down'))
  await client.runOnce('jobs/finished', () => {}, { rememberMs: Infinity })
  for (const id of ['jobs/failed', 'jobs/retried'])
    await assert.rejects(client.runOnce(id, fail, { rememberMs: DAY_MS }))
  await client.runOnce('jobs/retried', () => {}, { rememberMs: DAY_MS })
  const jobs: JobInfo[] = []
  const list = async (): Promise<void> => {
    for await (const job of client.jobs('jobs/')) jobs.push(job)
    node.saveDirectory()
  }
  await client.runOnce('jobs/running', list, { rememberMs: DAY_MS, ttlMs: 3_600_000 })
  return jobs
}

async function recordUndo(node: RecordedNode): Promise<string> {
  const { client } = node
  const { revision } = await client.putMany([
    ['binary', Uint8Array.of(0xff, 0)],
    ['changed', 'before'],
    ['deleted', 'before'],
  ])
  for (const key of ['binary', 'changed', 'created']) await client.put(key, 'after')
  await client.delete('deleted')
  const undo = await node.balsa('changes', '--from-revision', `${revision + 1}`, '--undo')
  await node.stop()
  node.saveDirectory()
  return undo
}

/** The directory is saved once it has the client's session and lease, so that the frames can be sent again unchanged. */
async function useStream(node: RecordedNode, client: BalsaClient): Promise<void> {
  const lease = await client.lease({ ttlMs: 3_600_000 })
  node.saveDirectory()
  const { revision } = await client.put('city', 'London')
  await client.put('city', 'Paris', { previous: true })
  await client.putMany([
    ['a', '1'],
    ['b', '2'],
  ])
  await Promise.all([client.increment('a', 5), client.increment('b', -5)])
  await assert.rejects(client.increment('a', 1, { max: 6 }))
  await client.transaction({ if: [{ key: 'a', is: '>=', value: 6 }], then: [{ delete: 'a' }] })
  await client.put('leased', 'yes', { leaseId: lease.id })
  await client.getMany(['a', 'b', 'leased'])
  await client.get('city', { revision })
  await client.scan({ prefix: '' }).toArray()
  await client.delete('b')
  await client.compact(revision + 1)
  await assert.rejects(client.get('city', { revision }))
  await client.close()
}

/** Forwards Exchange streams to a node, and keeps their frames. */
class StreamTap implements Disposable {
  port = 0
  readonly frames: Frame[] = []
  readonly #sessions: ServerHttp2Session[] = []
  readonly #server = createServer()
    .on('session', (session) => this.#sessions.push(session))
    .on('stream', (near: ServerHttp2Stream, headers) => {
      near.on('error', () => {})
      if (headers[':path'] !== exchangeMethod.path) return near.close()
      const session = connect(`http://127.0.0.1:${this.port}`)
      const far = session.request(headers).on('error', () => {})
      near.on('close', () => session.destroy())
      near.respond({ 'content-type': 'application/grpc' })
      this.#forward('client', near, far)
      this.#forward('node', far, near)
    })

  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  [Symbol.dispose](): void {
    this.#server.close()
    for (const session of this.#sessions) session.destroy()
  }

  #forward(sender: Frame[0], from: Http2Stream, to: Http2Stream): void {
    let rest = Buffer.alloc(0)
    from.pipe(to)
    from.on('data', (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk])
      while (rest.length >= PREFIX_BYTES) {
        const end = PREFIX_BYTES + rest.readUInt32BE(1)
        if (rest.length < end) return
        this.frames.push([sender, rest.toString('hex', PREFIX_BYTES, end)])
        rest = rest.subarray(end)
      }
    })
  }
}
