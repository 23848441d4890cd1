// Three machines whose Debian package is upgraded and rolled back, while both releases' libraries use them.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { BalsaClient } from '../../src/index.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { untilArchived } from '../../test/recorded/installation.ts'
import { AUDIENCE, IdentityProvider } from '../../test/support/identity-provider.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { until } from '../../test/support/until.ts'
import {
  Background,
  BARE,
  DEBIAN_PACKAGE,
  executable,
  installPackage,
  run,
  statusWhen,
  version,
  work,
} from './machine.ts'
import { previousPackage } from './debian.ts'
import { keepLoggingIn } from './logins.ts'
import { PREVIOUS } from './previous.ts'
import { assertSameHashes, installedSnapshot, LOG_KEEP_BYTES, outrunLog } from './snapshot.ts'
import { Workload } from './workload.ts'

const OLD_VERSION = PREVIOUS.debianVersion.replace(/^\d+:/, '')

/** While this node is down, the only majority has one node of each release. */
const CRASHING_NODE = 1

/**
 * Upgrades with the level held, rolls back, and upgrades for good. Each time, a leader crashes halfway.
 *
 * @param oldTree a build of the previous release
 */
export async function upgrade(oldTree: string): Promise<void> {
  const oldPackage = await previousPackage(PREVIOUS, oldTree)
  const old = (await import(pathToFileURL(join(oldTree, 'dist/index.js')).href)) as {
    BalsaClient: typeof BalsaClient
  }
  await using provider = await IdentityProvider.start()
  await using cluster = await Machines.start(oldPackage)
  const { balsa, endpoints, roots } = cluster
  await cluster.reach(PREVIOUS.level)
  const [archive, identity] = [join(work, 'upgrade-archive'), join(work, 'upgrade-identity')]
  const recipient = (await balsa('keygen', identity)).trim()
  await balsa('archive', 'start', archive, '--archive-lag', '1s', '--encrypt-to', recipient)
  await balsa('user', 'add', 'root', 'secret')
  await balsa('issuer', 'add', 'ci', '--url', provider.url, '--audience', AUDIENCE)
  await balsa('issuer', 'bind', 'ci', '--claim', 'sub=web', '--role', 'root')
  await balsa('auth', 'enable')

  const getToken = () => provider.sign({ jti: randomUUID() })
  const options = { endpoints, login: { getToken }, timeoutMs: 30_000 }
  await using client = new BalsaClient(options)
  await using oldClient = new old.BalsaClient(options)
  const workload = new Workload({ previous: oldClient, current: client })
  const roll = (change: Change) => rollOut(change, cluster, client, workload)
  let isDone = false
  const operate = async (): Promise<void> => {
    await until('tokens from the previous release', async () => (await client.get('rounds')) !== undefined)
    await workload.progress()
    const hold = ['--max-feature-level', `${PREVIOUS.level}`]
    await roll({ to: version, file: DEBIAN_PACKAGE, flags: hold, snapshotFrom: OLD_VERSION })
    await cluster.reach(PREVIOUS.level)
    // A node does not need its files: every machine gets another package while its node runs.
    for (const root of roots) await installPackage(oldPackage, root)
    for (const [i, endpoint] of endpoints.entries()) {
      assert.ok((await fetch(`http://${endpoint}/console`)).ok)
      await balsa('transfer-leader', `n${i}`)
      await untilArchived({ balsa }, (await client.put('leader', `n${i}`)).revision)
    }
    await roll({ to: OLD_VERSION, snapshotFrom: version })
    await cluster.reach(PREVIOUS.level)
    await roll({ to: version, file: DEBIAN_PACKAGE })
    await cluster.reach(NEWEST_LEVEL)
    await workload.progress()
    await assertSameHashes(endpoints, (await client.status()).nodes[0]!.commitIndex!)
  }
  const logins = keepLoggingIn(endpoints, { user: 'root', password: 'secret' }, () => isDone)
  const [calls] = await Promise.all([
    logins,
    workload.run(() => isDone),
    operate().finally(() => (isDone = true)),
  ])
  await untilArchived({ balsa }, (await client.put('upgraded', 'yes')).revision)
  await balsa('archive', 'verify', '--from', archive, '--identity', identity)
  console.log(
    `${workload.summary}\n${calls} calls with Balsa's own tokens, through nine restarts and three crashes.`,
  )
}

interface Change {
  /** The version that the nodes must report afterward. */
  readonly to: string
  /** The package to install while a node is down. Default: it is installed already. */
  readonly file?: string
  readonly flags?: readonly string[]
  /** Keeps the first node down until it needs a snapshot, which a node of this version must send. */
  readonly snapshotFrom?: string
}

/** Restarts the nodes one at a time. Each then takes over, so that both releases lead a mixed cluster. */
async function rollOut(
  { to, file, flags = [], snapshotFrom }: Change,
  cluster: Machines,
  client: BalsaClient,
  workload: Workload,
): Promise<void> {
  for (const [i, root] of cluster.roots.entries()) {
    await cluster.stop(i)
    if (file !== undefined) await installPackage(file, root)
    const missed = i === 0 && snapshotFrom !== undefined ? await outrunLog(client) : undefined
    const node = cluster.restart(i, flags)
    const snapshot = missed && (await installedSnapshot(node))
    const { nodes } = await statusWhen(cluster.balsa, () => true)
    const versionOf = (name: string) => nodes.find(({ id }) => id === name)!.version
    assert.equal(versionOf(`n${i}`), to)
    if (snapshot !== undefined) {
      assert.equal(versionOf(snapshot.peer), snapshotFrom)
      const index = await assertSameHashes(cluster.endpoints, snapshot.index)
      console.log(
        `${to} installed a snapshot of entry ${snapshot.index} from ${snapshotFrom}, and the hashes agree at entry ${index}.`,
      )
    }
    await workload.progress()
    await cluster.balsa('transfer-leader', `n${i}`)
    await workload.progress()
    if (i === CRASHING_NODE) {
      await cluster.crash(i)
      await workload.progress()
      cluster.restart(i, flags)
      await statusWhen(cluster.balsa, () => true)
    }
    for (const [key, value] of missed ?? []) {
      const entry = await client.get(key)
      assert.ok(entry && value.equals(entry.value), `${key} differs after the snapshot`)
    }
  }
}

/** Three nodes, each from a package under its own root directory. */
class Machines implements AsyncDisposable {
  readonly roots: readonly string[]
  readonly endpoints: string[]
  readonly #peers: readonly string[]
  readonly #nodes: Background[]
  #isDisposed = false

  private constructor(roots: readonly string[], addresses: readonly string[]) {
    this.roots = roots
    this.endpoints = addresses.slice(0, 3)
    this.#peers = addresses.slice(3)
    this.#nodes = roots.map((_, i) => this.#serve(i, []))
  }

  static async start(file: string): Promise<Machines> {
    const roots = await Promise.all([0, 1, 2].map(() => installPackage(file)))
    return new Machines(
      roots,
      (await reservePorts(6)).map((port) => `127.0.0.1:${port}`),
    )
  }

  readonly balsa = (...args: string[]): Promise<string> =>
    run([executable('x64'), '--endpoints', this.endpoints.join(), ...args], {
      ...BARE,
      BALSA_USER: 'root:secret',
    })

  async reach(level: number): Promise<void> {
    await statusWhen(this.balsa, ({ nodes }) => nodes.every(({ featureLevel }) => featureLevel === level))
  }

  async stop(i: number): Promise<void> {
    const node = this.#nodes[i]!
    await node[Symbol.asyncDispose]()
    assert.equal(node.child.exitCode, 0, node.output)
    assert.doesNotMatch(node.output, /internal error/)
  }

  async crash(i: number): Promise<void> {
    const node = this.#nodes[i]!
    node.child.kill('SIGKILL')
    await node[Symbol.asyncDispose]()
    assert.doesNotMatch(node.output, /internal error/)
  }

  restart(i: number, flags: readonly string[]): Background {
    // A rollout is still in progress when the workload fails.
    assert.ok(!this.#isDisposed)
    return (this.#nodes[i] = this.#serve(i, flags))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isDisposed = true
    for (const node of this.#nodes) await node[Symbol.asyncDispose]()
  }

  #serve(i: number, flags: readonly string[]): Background {
    const peers = this.#peers.map((address, n) => `n${n}=${address}`).join()
    const member = ['--id', `n${i}`, '--data', `upgrade-${i}`, '--peers', peers]
    const addresses = ['--listen', this.endpoints[i]!, '--peer-listen', this.#peers[i]!]
    const log = ['--log-keep-bytes', `${LOG_KEEP_BYTES}`]
    return new Background(
      [join(this.roots[i]!, 'usr/bin/balsa'), 'serve', ...member, ...addresses, ...log, ...flags],
      BARE,
    )
  }
}
