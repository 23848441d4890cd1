import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, connect, createServer } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { listLimits, type OperatorOptions } from '../../src/client/admin/operator-call.ts'
import type { BalsaClient } from '../../src/index.ts'
import { reservePorts } from '../support/ports.ts'
import { run } from '../support/programs.ts'
import { until } from '../support/until.ts'

/** The login of recorded clusters that have access control on. */
export const ROOT = { user: 'root', password: 'recorded' }

/** Recorded standbys store their source's address, so it cannot be port 0. No other test reserves this port. */
const SOURCE_PORT = 32_767
export const SOURCE_ADDRESS = `127.0.0.1:${SOURCE_PORT}`

/** Likewise for the recorded identity provider. */
export const ISSUER_PORT = 32_766

/** A single-node cluster (n1) in its own process. */
export interface Node {
  readonly port: number
  readonly client: BalsaClient
  readonly operator: OperatorOptions
  /** Runs a command against the node. Rejects if it fails. */
  balsa(...args: string[]): Promise<string>
  stop(signal?: NodeJS.Signals): Promise<void>
}

/**
 * One build of Balsa, used only through its command line and client, and an S3 bucket in memory. Unlike a directory,
 * `s3://bucket` names the same place when a cluster is recorded and when it is tested.
 */
export class Installation implements AsyncDisposable {
  readonly objects = new Map<string, Buffer>()
  isBucketDown = false
  readonly #program: string
  readonly #Client: typeof BalsaClient
  readonly #cleanups: (() => unknown)[] = []
  readonly #env: Promise<Record<string, string>>

  /** @param env more variables for its processes */
  constructor(program: string, Client: typeof BalsaClient, env: Record<string, string> = {}) {
    this.#program = program
    this.#Client = Client
    this.#env = this.#serveBucket().then((url) => ({
      ...env,
      AWS_ENDPOINT_URL: url,
      AWS_ENDPOINT_URL_S3: url,
      AWS_ACCESS_KEY_ID: 'test',
      AWS_SECRET_ACCESS_KEY: 'test',
    }))
  }

  /** Runs a command, and resolves to its standard output. Rejects if it fails. */
  async balsa(...args: string[]): Promise<string> {
    return run(process.execPath, [this.#program, ...args], { env: await this.#env })
  }

  async start(data: string, clusterName: string, login?: typeof ROOT, ...flags: string[]): Promise<Node> {
    const [port, peerPort] = await reservePorts(2)
    const address = `127.0.0.1:${port}`
    const args = [
      ...['serve', '--data', data, '--cluster-name', clusterName, ...flags],
      ...(flags.includes('--id') ? [] : ['--id', 'n1']),
      ...(flags.includes('--peer-listen') ? [] : ['--peer-listen', `127.0.0.1:${peerPort}`]),
      ...['--listen', address, '--min-free-bytes', '0', '--log-level', 'fatal'],
    ]
    const env = { ...process.env, ...(await this.#env) }
    const child = spawn(process.execPath, [this.#program, ...args], { env, stdio: ['ignore', 2, 2] })
    const exited = once(child, 'exit')
    const kill = () => child.kill('SIGKILL')
    process.once('exit', kill)
    child.once('exit', () => process.off('exit', kill))
    const operator = { endpoints: [address], timeoutMs: 20_000, login }
    const client = new this.#Client(operator)
    const stop = async (signal: NodeJS.Signals = 'SIGTERM'): Promise<void> => {
      await client.close()
      child.kill(signal)
      await exited
    }
    this.#cleanups.push(() => stop('SIGKILL'))
    await until(`${clusterName} to elect a leader`, async () => {
      assert.equal(child.exitCode, null)
      return Boolean((await client.status().catch(() => undefined))?.leader)
    })
    const user = login === undefined ? [] : ['--user', `${login.user}:${login.password}`]
    const balsa = (...args: string[]) => this.balsa(...args, '--endpoints', address, ...user)
    return { port: port!, client, operator, balsa, stop }
  }

  /** Forwards SOURCE_ADDRESS to a node. A connection stalls once the node has sent `maxBytes` on it. */
  async offerAsSource({ port }: Node, maxBytes = Infinity): Promise<void> {
    const relay = createServer((near) => {
      const far = connect(port, '127.0.0.1')
      near.pipe(far).pipe(near)
      far.on('data', () => far.bytesRead > maxBytes && far.unpipe(near))
      for (const socket of [near, far]) {
        socket.on('error', () => {}).on('close', () => [near, far].forEach((each) => each.destroy()))
        this.#cleanups.push(() => socket.destroy())
      }
    })
    this.#cleanups.push(() => relay.close())
    // The same test may be running in another clone.
    await until(`port ${SOURCE_PORT} to be free`, () =>
      once(relay.listen(SOURCE_PORT, '127.0.0.1'), 'listening').then(Boolean, () => false),
    )
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#env
    for (const cleanup of this.#cleanups.reverse()) await cleanup()
  }

  async #serveBucket(): Promise<string> {
    const server = createHttpServer((request, response) => {
      const respond = (body: Buffer): unknown => {
        const url = new URL(request.url!, 'http://localhost')
        const key = decodeURIComponent(url.pathname.slice('/bucket/'.length))
        if (this.isBucketDown) return response.writeHead(503).end()
        if (request.method === 'PUT') this.objects.set(key, body)
        if (request.method === 'DELETE') this.objects.delete(key)
        if (request.method !== 'GET') return response.end()
        if (key === '') return response.end(this.#listing(url.searchParams.get('prefix')!))
        if (this.objects.has(key)) return response.end(this.objects.get(key))
        return response.writeHead(404).end('<Error><Code>NoSuchKey</Code></Error>')
      }
      buffer(request).then(respond, () => {})
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    this.#cleanups.push(() => server.close().closeAllConnections())
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  #listing(prefix: string): string {
    const items = new Set<string>()
    for (const [key, { length }] of this.objects) {
      if (!key.startsWith(prefix)) continue
      const slash = key.indexOf('/', prefix.length)
      if (slash < 0) items.add(`<Contents><Key>${key}</Key><Size>${length}</Size></Contents>`)
      else items.add(`<CommonPrefixes><Prefix>${key.slice(0, slash + 1)}</Prefix></CommonPrefixes>`)
    }
    return `<ListBucketResult><IsTruncated>false</IsTruncated>${[...items].join('')}</ListBucketResult>`
  }
}

/** The keys, leases, users, roles and limits of a cluster, as plain data. */
export async function contentsOf(node: Pick<Node, 'client' | 'operator'>) {
  const { client } = node
  const keys: (string | number)[][] = []
  for await (const entry of client.scan({ prefix: '' })) {
    const { keyText, createRevision, modRevision, version, lease } = entry
    keys.push([keyText, entry.text(), createRevision, modRevision, version, lease ?? ''])
  }
  const leases = (await client.leases()).map(({ id, ttlMs }) => `${id} ${ttlMs}`).sort()
  const { enabled, users, roles, issuers = [] } = await client.accessControl()
  const text = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString()
  return {
    keys,
    leases,
    accessControl: enabled,
    users: users.map(({ name, roles }) => [name, ...roles]),
    roles: roles.map(({ name, permissions }) => [
      name,
      ...permissions.map(({ from, to, read, write }) => [text(from), text(to), read, write]),
    ]),
    issuers: issuers.map(({ name, url, audience, jwks, bindings }) => [name, url, audience, jwks, bindings]),
    quotas: await quotasOf(node),
    rateLimits: (await listLimits(node.operator)).rateLimits.map((limit) => [
      limit.subject,
      limit.requestsPerSecond,
      limit.bytesPerSecond,
      limit.mode,
    ]),
  }
}

export async function quotasOf(node: Pick<Node, 'operator'>): Promise<(string | number)[][]> {
  const { quotas } = await listLimits(node.operator)
  return quotas.map(({ quota, bytes, keys }) => [
    Buffer.from(quota.prefix).toString(),
    quota.maxBytes,
    quota.maxKeys,
    quota.mode,
    bytes,
    keys,
  ])
}

export type Contents = Awaited<ReturnType<typeof contentsOf>>

/** Waits until a standby has this value. */
export async function untilCopied({ client }: Node, key: string, value: string): Promise<void> {
  await until(`${key} on the standby`, async () => {
    const entry = await client.get(key, { timeoutMs: 500 }).catch(() => undefined)
    return entry?.text() === value
  })
}

/** Waits until the archive has a base and reaches this revision. */
export async function untilArchived(node: Pick<Node, 'balsa'>, revision: number): Promise<void> {
  let status = ''
  const isDone = async (): Promise<boolean> => {
    status = await node.balsa('archive', 'status', '--json').catch(String)
    if (!status.startsWith('{')) return false
    const { archive } = JSON.parse(status) as { archive: { revision: number; baseAtMs: number } }
    return archive.baseAtMs > 0 && archive.revision >= revision
  }
  await until(`revision ${revision} in the archive`, isDone, { evidence: () => `\n${status}` })
}
