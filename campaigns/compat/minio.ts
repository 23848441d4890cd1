import assert from 'node:assert/strict'
import { randomBytes, randomInt } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { findArchives, type Archive } from '../../src/archive/archive.ts'
import { spansOf } from '../../src/archive/catalog.ts'
import { openStore } from '../../src/archive/stores/open.ts'
import { S3Bucket } from '../../src/archive/stores/s3-bucket.ts'
import { mergeSegments } from '../../src/archive/maintenance.ts'
import type { BalsaClient } from '../../src/index.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { STORE_CONTRACT } from '../../test/archive/store-contract.ts'
import { TestCluster } from '../../test/support/cluster.ts'
import { LiveCluster } from '../../test/support/live-cluster.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import { programOf, ServerProcess } from './servers.ts'
import type { Checks, Suite } from './suite.ts'

const CLI = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))
const ARCHIVE_URL = 's3://balsa/archive'
const LAG_MS = 1000

/** Writes an archive to a real S3 server under load, kills each component in turn, and then restores it. */
export const minio: Suite = {
  name: 'minio',
  needs: 'MinIO, or micromamba',
  async run(checks) {
    const [port] = await reservePorts(1)
    await using server = new Minio(await programOf('minio', '--version', 'minio-server'), port!)
    await server.start()
    await checkStore(checks, server)
    await checkArchive(checks, server)
  },
}

async function checkStore(checks: Checks, { env }: Minio): Promise<void> {
  for (const [name, check] of Object.entries(STORE_CONTRACT))
    await checks.check(name, async () => check(await openStore(`s3://balsa/${name}`, { env })))
  await checks.check('lists more than a page', async () => {
    const store = await openStore('s3://balsa', { env })
    const names = Array.from({ length: 260 }, (_, i) => `many/${100 + i}`)
    for (const name of names) await store.put(name, [])
    assert.deepEqual(
      (await store.list('many')).map(({ name }) => name),
      names,
    )
  })
  await checks.check('explains a wrong key and a missing bucket', async () => {
    const stranger = await openStore(ARCHIVE_URL, { env: { ...env, AWS_SECRET_ACCESS_KEY: 'wrong' } })
    await assert.rejects(stranger.directories(), /Check the credentials/)
    await assert.rejects((await openStore('s3://missing', { env })).directories(), /Create the bucket/)
  })
}

async function checkArchive(checks: Checks, server: Minio): Promise<void> {
  const { env } = server
  await using cluster = await TestCluster.create()
  for (const node of cluster.nodes) node.start({}, { env })
  await cluster.leader()
  await cluster.until('all features', async () =>
    (await cluster.statuses()).every(({ featureLevel }) => featureLevel === NEWEST_LEVEL),
  )
  const client = cluster.client({ timeoutMs: 60_000 })
  await using load = new Load(client)
  const endpoints = cluster.nodes.map(({ clientAddress }) => clientAddress).join()
  await server.balsa(
    'archive',
    'start',
    ARCHIVE_URL,
    '--archive-lag',
    `${LAG_MS}ms`,
    '--endpoints',
    endpoints,
  )
  const store = await openStore(ARCHIVE_URL, { env })
  const archive = await cluster.until('the first base', async () => (await findArchives(store))[0])
  const startedAt = Date.now()
  const caughtUp = (): Promise<number> => lagOf(client, archive)

  await checks.check('stays within its lag limit', async () => {
    // A busy machine can delay any single write, so this requires three on time in a row.
    const lags: number[] = []
    while (lags.length < 3 || Math.max(...lags.slice(-3)) > LAG_MS) {
      assert.ok(lags.length < 30, `writes took ${lags.join(', ')} ms`)
      lags.push(await caughtUp())
    }
    console.log(`      ${lags.join(', ')} ms, of ${LAG_MS} promised`)
  })
  for (const victim of ['the leader', 'a follower']) {
    await checks.check(`continues when ${victim} is killed`, async () => {
      await setTimeout(randomInt(LAG_MS))
      const leader = await cluster.leader()
      const node = victim === 'the leader' ? leader : cluster.othersThan(leader.id)[randomInt(2)]!
      await node.kill()
      await caughtUp()
      node.start({}, { env })
      await cluster.until(`${node.id} to serve`, async () =>
        (await cluster.statuses()).some(({ id, health }) => id === node.id && health === 'serving'),
      )
    })
  }
  await checks.check('reports that MinIO was killed, and catches up when it is back', async () => {
    await server.kill()
    await cluster.until('the status to report it', async () =>
      (await cluster.statuses()).some(({ archive }) => archive?.error),
    )
    await server.start()
    await caughtUp()
  })
  await load.stop()
  const ended = Date.now()
  await caughtUp()

  const spans = spansOf(await archive.catalog())
  await checks.check('has no gap', () => assert.equal(spans.length, 1))
  const { first, last } = spans[0]!
  const restore = async (...moment: string[]): Promise<number> => {
    const dir = join(temporaryDirectory(), 'new')
    const output = await server.balsa(
      'restore',
      ARCHIVE_URL,
      ...moment,
      '--dir',
      dir,
      '--nodes',
      '1',
      '--cluster-name',
      'new',
      '--json',
    )
    const { revision } = (JSON.parse(output) as { archive: { revision: number } }).archive
    await using restored = await LiveCluster.start(dir, 1, 'new', { heartbeatMs: '10', electionMs: '50' })
    assert.deepEqual(await stateOf(restored.client), await stateOf(client, { revision }))
    return revision
  }
  for (let round = 0; round < 5; round++) {
    const [revision, timeMs] = [randomInt(first, last + 1), randomInt(startedAt, ended)]
    const time = new Date(timeMs).toISOString()
    await Promise.all([
      checks.check(`restores revision ${revision} of ${last}`, async () =>
        assert.equal(await restore('--revision', `${revision}`), revision),
      ),
      checks.check(`restores ${time}`, async () => load.assertFits(await restore('--at', time), timeMs)),
    ])
    if (round === 2) await checks.check('merges its segments', () => mergeSegments(archive, Infinity))
  }
  await checks.check('passes `balsa archive verify`', () => server.balsa('archive', 'verify', ARCHIVE_URL))
  await checks.check('logs no credentials', () => {
    for (const { log } of cluster.nodes)
      assert.ok(!log.includes(env.AWS_SECRET_ACCESS_KEY!) && !log.includes(env.AWS_ACCESS_KEY_ID!))
  })
}

/** Writes a key and waits until it can be restored. Resolves to the milliseconds since it was acknowledged. */
async function lagOf(client: BalsaClient, archive: Archive): Promise<number> {
  const { revision } = await client.put('marker', '')
  const acknowledged = Date.now()
  await until(`revision ${revision} in the archive`, async () =>
    spansOf(await archive.catalog()).some(({ last }) => last >= revision),
  )
  return Date.now() - acknowledged
}

async function stateOf(client: BalsaClient, at: { revision?: number } = {}): Promise<string[]> {
  const state: string[] = []
  for await (const entry of client.scan({ prefix: '' }, at))
    state.push(
      [entry.keyText, entry.text(), entry.createRevision, entry.modRevision, entry.version, entry.lease].join(
        ' ',
      ),
    )
  return state
}

/** Writers that put, delete and revoke leases until they are stopped. */
class Load implements AsyncDisposable {
  readonly #puts: { revision: number; sentMs: number; acknowledgedMs: number }[] = []
  readonly #writers: Promise<PromiseSettledResult<void>[]>
  #isStopped = false

  constructor(client: BalsaClient) {
    this.#writers = Promise.allSettled(Array.from({ length: 8 }, () => this.#write(client)))
  }

  async #write(client: BalsaClient): Promise<void> {
    const key = (): string => `${randomInt(50)}/${randomInt(20)}`
    const value = (): string => randomBytes(randomInt(100)).toString('hex')
    // Use long leases, so that none expires in a restored cluster before the comparison.
    const ttlMs = 3_600_000
    while (!this.#isStopped) {
      const sentMs = Date.now()
      const { revision } = await client.put(key(), value())
      this.#puts.push({ revision, sentMs, acknowledgedMs: Date.now() })
      await client.put(key(), value(), { ttlMs })
      const lease = await client.lease({ ttlMs })
      await client.putMany(
        [
          [`${key()}a`, value()],
          [`${key()}b`, value()],
        ],
        { leaseId: lease.id },
      )
      await client.deleteRange({ prefix: key() })
      await lease.revoke()
      await setTimeout(20)
    }
  }

  /** Asserts that a revision includes nothing sent after `timeMs`, and everything acknowledged well before it. */
  assertFits(revision: number, timeMs: number): void {
    // A new leader records when it applied the last changes itself, which may be after its election.
    const mismatch = this.#puts.find((put) =>
      put.revision <= revision ? put.sentMs > timeMs : put.acknowledgedMs < timeMs - 5000,
    )
    assert.equal(mismatch, undefined)
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const writer of await this.#writers) if (writer.status === 'rejected') throw writer.reason
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }
}

/** A server on the loopback address, with the bucket `balsa`. */
class Minio implements AsyncDisposable {
  /** Points to this server, overriding the environment. */
  readonly env: Readonly<Record<string, string>>
  readonly #dir = temporaryDirectory()
  readonly #program: string
  readonly #address: string
  #process: ServerProcess | undefined

  constructor(program: string, port: number) {
    this.#program = program
    this.#address = `127.0.0.1:${port}`
    this.env = {
      HOME: this.#dir,
      AWS_ENDPOINT_URL_S3: `http://${this.#address}`,
      AWS_ACCESS_KEY_ID: randomBytes(10).toString('hex'),
      AWS_SECRET_ACCESS_KEY: randomBytes(30).toString('base64'),
      AWS_SESSION_TOKEN: '',
    }
  }

  async start(): Promise<void> {
    const { env } = this
    this.#process = new ServerProcess(
      this.#program,
      ['server', '--quiet', '--address', this.#address, 'data'],
      this.#dir,
      {
        MINIO_ROOT_USER: env.AWS_ACCESS_KEY_ID,
        MINIO_ROOT_PASSWORD: env.AWS_SECRET_ACCESS_KEY,
        MINIO_UPDATE: 'off',
        MINIO_BROWSER: 'off',
      },
    )
    const bucket = new S3Bucket('balsa', { env })
    await until('MinIO', () =>
      bucket.send('PUT', '', { expected: ['BucketAlreadyOwnedByYou'] }).catch(() => undefined),
    )
  }

  /** Runs a `balsa` command configured for this server. */
  balsa(...args: string[]): Promise<string> {
    return run(process.execPath, [CLI, ...args], { env: this.env })
  }

  async kill(): Promise<void> {
    await this.#process?.kill()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill()
  }
}
