// Runs a release's command against that release's node, and measures what it does.
import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import type * as Library from '../../src/index.ts'
import { type Flags, TestNode } from '../../test/support/cluster.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import type { Outcome } from './differences.ts'

export type Condition = 'plain' | 'rate limit' | 'quota'

/** The size of a document. Twenty large ones exceed the limit of 4 MiB on a response. */
const SIZES = { small: 100, large: 220 * 1024 } as const
export type Size = keyof typeof SIZES

export const DOCUMENTS = Array.from({ length: 20 }, (_, i) => `app/docs/${10 + i}/body`)

/** Per second. Bulk commands exceed the bytes, and scripts the requests. */
const RATE_LIMIT = { requests: 10, bytes: 3 * 1024 * 1024 }
const QUOTA_USAGE = 0.9
const COMMAND_TIMEOUT_MS = 120_000

/** Nothing expires or is renewed during a scenario. */
export const TTL_MS = 3_600_000

/** The testbed's own user has no rate limit. */
const ROOT = { user: 'root', password: 'password-of-root' }
const OPERATOR = { user: 'operator', password: 'password-of-operator' }

/** The ports of two nodes. */
export const PORTS = 4

export interface Release {
  readonly cli: string
  readonly library: typeof Library
}

/** Prepares the next commands, and is not measured. */
export type Preparation = (testbed: Testbed) => Promise<unknown> | void

/** A value that does not compress, and is the same in every run. */
export function valueOf(seed: string, size: Size): string {
  return createHash('shake256', { outputLength: SIZES[size] / 2 })
    .update(seed)
    .digest('hex')
}

/** A new node, `n1`, behind a proxy that counts bytes, and a working directory for commands. */
export class Testbed implements AsyncDisposable {
  readonly directory = temporaryDirectory()
  /** What `$NAME` stands for in a command line. */
  readonly variables = new Map<string, string>()
  readonly size: Size
  readonly #release: Release
  readonly #ports: readonly number[]
  readonly #nodes = new Map<number, TestNode>()
  readonly #clients: Library.BalsaClient[] = []
  readonly #bytes = { sent: 0, received: 0 }
  readonly #proxy = createServer({ noDelay: true }, (client) => {
    const node = connect({ host: '127.0.0.1', port: this.#ports[0]!, noDelay: true })
    pipeline(client, node, client, () => {})
    client.on('data', ({ length }) => (this.#bytes.sent += length))
    node.on('data', ({ length }) => (this.#bytes.received += length))
  })
  #client: Library.BalsaClient | undefined
  #condition: Condition = 'plain'
  #hasLogin = false
  /** The last revision of each key. */
  #revisions = new Map<string, number>()

  constructor(release: Release, ports: readonly number[], size: Size) {
    this.#release = release
    this.#ports = ports
    this.size = size
    for (const n of [1, 2]) {
      this.variables.set(`CLIENT${n}`, `127.0.0.1:${ports[2 * n - 2]!}`)
      this.variables.set(`PEER${n}`, `127.0.0.1:${ports[2 * n - 1]!}`)
    }
  }

  /** A client of `n1` for preparations. */
  get client(): Library.BalsaClient {
    return (this.#client ??= this.connect(1))
  }

  get #endpoint(): string {
    return `127.0.0.1:${(this.#proxy.address() as AddressInfo).port}`
  }

  async start({ condition = 'plain' as Condition, isEmpty = false, needsLogin = false }): Promise<void> {
    await once(this.#proxy.listen(0, '127.0.0.1'), 'listening')
    await this.startNode(1, { '--advertise': this.#endpoint })
    const usage = isEmpty ? { keys: 0, bytes: 0 } : await this.#fill()
    if (needsLogin || condition === 'rate limit') await this.#enableAccessControl()
    if (condition === 'rate limit')
      await this.#runAsRoot(
        `rate-limit set operator --requests ${RATE_LIMIT.requests} --bytes ${RATE_LIMIT.bytes}`,
      )
    const [keys, bytes] = [usage.keys, usage.bytes].map((used) => Math.ceil(used / QUOTA_USAGE) || 1)
    if (condition === 'quota') await this.#runAsRoot(`quota set app/ --keys ${keys!} --bytes ${bytes!}`)
    this.#condition = condition
    await this.#noteRevisions()
  }

  /** Starts node `n` with an empty disk, in place of any that is running. */
  async startNode(n: number, flags: Flags, { isServing = true } = {}): Promise<void> {
    await this.#nodes.get(n)?.kill()
    const [client, peer] = [this.variables.get(`CLIENT${n}`)!, this.variables.get(`PEER${n}`)!]
    const node = new TestNode(`n${n}`, join(this.directory, `n${n}`), client, peer, flags)
    rmSync(node.dataDir, { recursive: true, force: true })
    this.#nodes.set(n, node)
    node.start({}, { cli: this.#release.cli, env: this.#login(ROOT) })
    const probe = () =>
      fetch(`http://${client}/readyz`).then(
        ({ ok }) => ok || !isServing,
        () => false,
      )
    await until(`n${n} to start`, probe, { evidence: () => `\n${node.log.slice(-2000)}` })
  }

  connect(n: number, name = 'testbed'): Library.BalsaClient {
    const endpoints = [this.variables.get(`CLIENT${n}`)!]
    const login = this.#hasLogin && n === 1 ? ROOT : undefined
    const client = new this.#release.library.BalsaClient({ endpoints, name, login, timeoutMs: 30_000 })
    this.#clients.push(client)
    return client
  }

  /**
   * Writes the documents, of which every other one expires, and more small keys than fit in a page or a batch. Other keys
   * lie between the documents, so that a short scan cannot stand in for reading them.
   */
  async #fill(): Promise<{ keys: number; bytes: number }> {
    const { client } = this
    const documents = DOCUMENTS.map((key) => [key, valueOf(key, this.size)] as const)
    const others = [
      ...DOCUMENTS.flatMap((key) => ['owner', 'title'].map((name) => key.replace('body', name))),
      ...Array.from({ length: 1100 }, (_, i) => `app/many/${1000 + i}`),
    ].map((key) => [key, `the value of ${key}`] as const)
    for (const [i, [key, value]] of documents.entries())
      await client.put(key, value, i % 2 === 0 ? {} : { ttlMs: TTL_MS })
    await client.putMany(others)
    const all = [...documents, ...others]
    return { keys: all.length, bytes: all.reduce((sum, [key, value]) => sum + key.length + value.length, 0) }
  }

  write(file: string, text: string): void {
    writeFileSync(join(this.directory, file), text)
  }

  read(file: string): string {
    return readFileSync(join(this.directory, file), 'utf8')
  }

  /** Keeps the keys that a preparation changes out of the next command's outcome. */
  async prepare(preparation: Preparation): Promise<void> {
    await preparation(this)
    await this.#noteRevisions()
  }

  /** @param stopAt interrupts the command once it has printed this */
  async measure(line: string, stopAt?: RegExp): Promise<Outcome> {
    const counters = await this.counters()
    const { sent, received } = this.#bytes
    const result = await this.#run(line, OPERATOR, stopAt)
    const bytes = { sent: this.#bytes.sent - sent, received: this.#bytes.received - received }
    const later = await this.counters()
    const increase = (name: string): number => later(name) - counters(name)
    const requests = increase('balsa_requests_total')
    // The next command must not inherit a debt, because its size depends on timing.
    const seconds = Math.max(requests / RATE_LIMIT.requests, (bytes.sent + bytes.received) / RATE_LIMIT.bytes)
    const refilled = sleep(this.#condition === 'rate limit' ? 1000 * Math.min(seconds, 2) : 0)
    const [keys] = await Promise.all([this.#changedKeys(), refilled])
    const costs = {
      requests,
      'bytes sent': bytes.sent,
      'bytes received': bytes.received,
      'failed requests': increase('balsa_requests_failed_total'),
      'writes over a quota': increase('balsa_quota_exceeded_total'),
    }
    return { ...result, keys, costs, wasLimited: increase('balsa_rate_limit_exceeded_total') > 0 }
  }

  /** Returns a function that sums a metric of `n1` over its labels. */
  async counters(): Promise<(name: string) => number> {
    const text = await (await fetch(`http://${this.variables.get('CLIENT1')!}/metrics`)).text()
    return (name) => {
      if (!text.includes(`# TYPE ${name} `)) throw new Error(`the node has no metric ${name}`)
      const samples = text.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'gm'))
      return [...samples].reduce((sum, [, value]) => sum + Number(value), 0)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.allSettled(this.#clients.map((client) => client.close()))
    for (const node of this.#nodes.values()) if (node.running) await node.kill()
    this.#proxy.close()
    rmSync(this.directory, { recursive: true, force: true })
  }

  /** Describes the keys that were written or deleted since the last call. */
  async #changedKeys(): Promise<string[]> {
    const before = this.#revisions
    await this.#noteRevisions()
    const deleted = [...before.keys()].filter((key) => !this.#revisions.has(key))
    const written = [...this.#revisions].flatMap(([key, revision]) =>
      before.get(key) === revision ? [] : key,
    )
    const lines = deleted.map((key) => `${key} deleted`)
    if (written.length === 0) return lines
    for await (const entry of this.client.scan({ from: written[0]!, to: `${written.at(-1)!}\0` }))
      if (written.includes(entry.keyText))
        lines.push(`${entry.keyText}=${entry.text()}${entry.lease === undefined ? '' : ' (expires)'}`)
    return lines
  }

  async #noteRevisions(): Promise<void> {
    const entries = await this.client.scan({ prefix: '' }, { keysOnly: true }).toArray()
    this.#revisions = new Map(entries.map(({ keyText, modRevision }) => [keyText, modRevision]))
  }

  async #enableAccessControl(): Promise<void> {
    const { client } = this
    for (const login of [ROOT, OPERATOR]) await client.changeAccessControl({ action: 'addUser', ...login })
    await client.changeAccessControl({ action: 'grantRole', user: OPERATOR.user, role: 'root' })
    await client.changeAccessControl({ action: 'enable' })
    await client.close()
    this.#hasLogin = true
    this.#client = undefined
  }

  #login({ user, password }: typeof ROOT): Record<string, string> {
    return this.#hasLogin ? { BALSA_USER: `${user}:${password}` } : {}
  }

  async #runAsRoot(line: string): Promise<void> {
    const { exit, stderr } = await this.#run(line, ROOT)
    if (exit !== '0') throw new Error(`${line}: ${stderr}`)
  }

  /** A line consists of words, variables, and at most one of `< FILE` and `> FILE` at its end. */
  async #run(line: string, login: typeof ROOT, stopAt?: RegExp) {
    const [words, redirection, file] = line.split(/ ([<>]) /)
    const args = words!
      .split(' ')
      .map((word) => (word[0] === '$' ? this.variables.get(word.slice(1))! : word))
    const env = { PATH: process.env.PATH, HOME: this.directory, TZ: 'UTC', BALSA_ENDPOINTS: this.#endpoint }
    // A busy machine can exceed the default. But with this option, bulk commands no longer wait for a rate limit.
    if (this.#condition !== 'rate limit') args.unshift('--timeout', '30s')
    const child = spawn(process.execPath, [this.#release.cli, ...args], {
      cwd: this.directory,
      env: { ...env, ...this.#login(login) },
      timeout: COMMAND_TIMEOUT_MS,
      killSignal: 'SIGKILL',
    })
    const output = { stdout: '', stderr: '' }
    child.stderr.setEncoding('utf8').on('data', (text: string) => (output.stderr += text))
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      output.stdout += text
      if (!child.killed && stopAt?.test(output.stdout)) child.kill('SIGTERM')
    })
    // The command may exit without reading all of its input.
    child.stdin.on('error', () => {}).end(redirection === '<' ? this.read(file!) : '')
    const [code, signal] = (await once(child, 'close')) as [number | null, string | null]
    if (redirection === '>') this.write(file!, output.stdout)
    const stdout = output.stdout.replaceAll(this.directory, '.').replaceAll(this.#release.cli, 'balsa')
    return { exit: `${code ?? signal}`, stdout, stderr: output.stderr }
  }
}
