import { createHash } from 'node:crypto'
import { spawn, type ChildProcess } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as Balsa from '../../src/index.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { addRecording, packDirectory, type Answers, type RecordedEntry } from './recording.ts'
import { grantLease, openSession, putOnce } from './small-cluster.ts'

// Records what a release leaves on disk, for `releases.test.ts`: the data directories of three nodes after `kill -9`,
// a backup, and the release's responses for every revision. Run it once for the last release of each format, and
// commit the output:
//
//     git worktree add ../old RELEASE && (cd ../old && npm ci && npm run build)
//     node --import ./scripts/lib/preload.mjs test/recorded/record-release.ts ../old FORMAT
//
// RELEASE is 0.7.0 or later, and FORMAT is its data directory version. Existing recordings are never overwritten.

const [folder = '', format = NaN] = process.argv
  .slice(2)
  .map((given, i) => (i === 0 ? given : Number(given))) as [string?, number?]
if (!(format > 0)) throw new Error('usage: record-release.ts FOLDER FORMAT')
const program = resolve(folder, 'dist/cli/main.js')
const library = (await import(pathToFileURL(resolve(folder, 'dist/index.js')).href)) as typeof Balsa

const IDS = ['n1', 'n2', 'n3']
/** These flags keep everything in the logs. */
const NO_CHECKPOINTS = ['--checkpoint-interval-ms', '3600000', '--compare-states-ms', '3600000']

/** Three nodes of the release, each in its own process. */
class Cluster {
  readonly #directory: string
  readonly #ports: readonly number[]
  readonly #nodes = new Map<string, ChildProcess>()

  private constructor(directory: string, ports: readonly number[]) {
    this.#directory = directory
    this.#ports = ports
  }

  static async start(directory: string, flags: readonly string[]): Promise<Cluster> {
    const cluster = new Cluster(directory, await reservePorts(6))
    cluster.start(flags)
    return cluster
  }

  get endpoints(): string[] {
    return this.#ports.slice(0, 3).map((port) => `127.0.0.1:${port}`)
  }

  start(flags: readonly string[]): void {
    const peers = IDS.map((id, i) => `${id}=127.0.0.1:${this.#ports[i + 3]}`)
    for (const [i, id] of IDS.entries()) {
      const place = ['--id', id, '--data', join(this.#directory, id), '--cluster-name', 'recorded']
      const addresses = ['--listen', this.endpoints[i]!, '--peer-listen', peers[i]!.slice(id.length + 1)]
      const settings = ['--auto-compaction', 'off', '--min-free-bytes', '0', '--log-level', 'error', ...flags]
      const args = [program, 'serve', ...place, ...addresses, '--peers', peers.join(), ...settings]
      const node = spawn(process.execPath, args, { stdio: 'inherit' })
      process.once('exit', () => node.kill('SIGKILL'))
      this.#nodes.set(id, node)
    }
  }

  async end(signal: NodeJS.Signals, ids = [...this.#nodes.keys()]): Promise<void> {
    for (const id of ids) {
      const node = this.#nodes.get(id)!
      this.#nodes.delete(id)
      const ended = new Promise((done) => node.once('exit', done))
      node.kill(signal)
      await ended
    }
  }

  async use<T>(work: (client: Balsa.BalsaClient) => Promise<T>): Promise<T> {
    const client = new library.BalsaClient({ endpoints: this.endpoints, timeoutMs: 20_000 })
    try {
      return await work(client)
    } finally {
      await client.close()
    }
  }

  /** Opens a session and sends a first write that a client might retry. */
  async useSession(client: Balsa.BalsaClient, key: string): Promise<Answers['sessions'][number]> {
    const leader = await leaderOf(client)
    const session = await openSession(leader)
    return { session, key, revision: await putOnce(leader, session, key) }
  }

  async backup(file: string): Promise<void> {
    const args = [program, '--endpoints', this.endpoints.join(), 'backup', file]
    const code = await new Promise((done) =>
      spawn(process.execPath, args, { stdio: 'ignore' }).once('exit', done),
    )
    if (code !== 0) throw new Error(`the backup ended with ${String(code)}`)
  }
}

async function leaderOf(client: Balsa.BalsaClient): Promise<{ clientAddress: string }> {
  const { nodes, leader } = await client.status()
  return nodes.find(({ id }) => id === leader)!
}

const BINARY = [
  Buffer.from([0]),
  Buffer.from([0, 0xff, 0x80, 0x0a]),
  Buffer.from('käse/🧀'),
  Buffer.alloc(300, 0xfe),
]
const CHANGED = ['config/a', 'config/b', 'gone/early', 'gone/late', 'back']
const OTHERS = [
  'large',
  'empty',
  'counter',
  'many/1',
  'many/2',
  'leased',
  'log/1',
  'log/2',
  'log/gone',
  'once/1',
  'once/2',
]
const KEYS = [...[...CHANGED, ...OTHERS].map((name) => Buffer.from(name)), ...BINARY]

async function fill(client: Balsa.BalsaClient): Promise<void> {
  for (const round of [1, 2, 3]) {
    for (const name of CHANGED) await client.put(name, `${name} in round ${round}`)
    await client.putMany([
      ['many/2', `second, ${round}`],
      ['many/1', `first, ${round}`],
      ...BINARY.map((key) => [key, Buffer.concat([key, Buffer.of(round)])] as const),
    ])
    await client.put('large', `round ${round} `.repeat(9000))
    await client.put('empty', '')
    await client.delete('back')
    if (round === 2) await client.delete('gone/early')
    const { revision } = await client.put('counter', '0')
    for (let count = 1; count <= 6; count++) await client.put('counter', `${count}`)
    if (round === 2) await client.compact(revision + 2)
  }
  await client.delete('gone/late')
  await client.delete(BINARY[0]!)
  await client.put('back', 'for good')
}

/** Writes data that the recording of format 2 lacks. */
async function fillMore(client: Balsa.BalsaClient): Promise<void> {
  await client.put('leased', 'for a day', { leaseId: await grantLease(await leaderOf(client)) })
  await client.changeMembers([{ action: 'learner', id: 'n4', peerAddress: '127.0.0.1:1' }])
  await client.changeMembers([{ action: 'remove', id: 'n4' }])
  await client.changeAccessControl({ action: 'addRole', role: 'reader' })
}

function recordedEntry(entry: Balsa.Entry | undefined): RecordedEntry {
  if (entry === undefined) return null
  const bytes = Buffer.from(entry.value)
  const shown =
    bytes.length < 100 ? bytes.toString('base64') : createHash('sha256').update(bytes).digest('hex')
  return [shown, entry.createRevision, entry.modRevision, entry.version]
}

async function answersOf(
  client: Balsa.BalsaClient,
  more: Pick<Answers, 'sessions' | 'backupRevision'>,
): Promise<Answers> {
  const { nodes } = await client.status()
  const { revision, compactedRevision } = nodes.find(({ reachable }) => reachable)!
  const history: RecordedEntry[][] = []
  for (let at = Math.max(1, compactedRevision!); at <= revision!; at++)
    history.push((await client.getMany(KEYS, { revision: at })).map(recordedEntry))
  const keys = KEYS.map((key) => key.toString('base64'))
  return { revision: revision!, compactedRevision: compactedRevision!, ...more, keys, history }
}

function record(name: string, directory: string, answers: Answers): void {
  addRecording(format, `${name}.json`, packDirectory(directory))
  addRecording(format, `${name}-answers.json`, JSON.stringify(answers))
}

/**
 * Records a cluster with every kind of data. The last writes are not checkpointed, and one node's log lacks most of
 * them.
 */
async function recordCluster(directory: string, backup: string): Promise<void> {
  const cluster = await Cluster.start(directory, [])
  const before = await cluster.use(async (client) => {
    await fill(client)
    await fillMore(client)
    const session = await cluster.useSession(client, 'once/1')
    const { revision } = await client.put('config/a', 'before the backup')
    await cluster.backup(backup)
    return { session, revision }
  })
  await cluster.end('SIGTERM')
  cluster.start(NO_CHECKPOINTS)
  const answers = await cluster.use(async (client) => {
    await client.put('log/1', 'not in a checkpoint')
    await client.put('log/gone', 'soon')
    await cluster.end('SIGKILL', ['n3'])
    await client.delete('log/gone')
    const session = await cluster.useSession(client, 'once/2')
    await client.cas('log/2', { absent: true }, 'a majority has it')
    await client.cas('log/2', { absent: true }, 'refused')
    await client.put('config/b', 'the last')
    return answersOf(client, { sessions: [before.session, session], backupRevision: before.revision })
  })
  await cluster.end('SIGKILL')
  record('cluster', directory, answers)
  addRecording(format, 'cluster-backup', await readFile(backup))
}

/** A cluster that has not written any checkpoint yet. */
async function recordYoung(directory: string): Promise<void> {
  const cluster = await Cluster.start(directory, NO_CHECKPOINTS)
  const answers = await cluster.use(async (client) => {
    for (const name of CHANGED) await client.put(name, name)
    await client.delete('back')
    const sessions = [await cluster.useSession(client, 'once/1')]
    return answersOf(client, { sessions, backupRevision: 0 })
  })
  await cluster.end('SIGKILL')
  record('young', directory, answers)
}

const parent = temporaryDirectory()
await recordCluster(join(parent, 'cluster'), join(parent, 'backup'))
await recordYoung(join(parent, 'young'))
