// Clusters that are upgraded and rolled back, one node at a time, while both releases' libraries use them.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { BalsaClient } from '../../src/index.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { untilArchived } from '../../test/recorded/installation.ts'
import { AUDIENCE, IdentityProvider } from '../../test/support/identity-provider.ts'
import { until } from '../../test/support/until.ts'
import { type Build, Cluster } from './cluster.ts'
import { keepLoggingIn } from './logins.ts'
import { statusWhen } from './machine.ts'
import { PREVIOUS } from './previous.ts'
import { assertSameHashes, installedSnapshot, LOG_KEEP_BYTES, outrunLog } from './snapshot.ts'
import { Workload } from './workload.ts'

/** While this node is down, the only majority has one node of each release. */
const CRASHING_NODE = 'n1'

const SHORT_LOG = ['--log-keep-bytes', `${LOG_KEEP_BYTES}`]

/** What the manual asks for to allow a rollback. A release that adds no level would not need it. */
const HELD_LEVEL = NEWEST_LEVEL > PREVIOUS.level ? ['--max-feature-level', `${PREVIOUS.level}`] : []

const ADVICE = /Upgrade all nodes to 0\.7\.0 first.* Or stop all nodes, and start them all on the new release/

/** Upgrades a cluster of the previous release, rolls it back, and upgrades it for good. */
export async function upgrade(previous: Build, current: Build): Promise<void> {
  await using cluster = await Cluster.create(previous, SHORT_LOG)
  await underLoad(cluster, previous, async (load) => {
    await rollOut(load, { to: current, flags: HELD_LEVEL, withSnapshot: true })
    // A node does not need its files: every machine gets another release while its node runs.
    for (const id of cluster.ids) await cluster.install(id, previous)
    for (const [i, id] of cluster.ids.entries()) {
      assert.ok((await fetch(`http://${cluster.endpoints[i]}/console`)).ok)
      await cluster.balsa('transfer-leader', id)
      await untilArchived(cluster, (await load.client.put('leader', id)).revision)
    }
    await rollOut(load, { to: previous, withSnapshot: true })
    await rollOut(load, { to: current })
  })
}

/** Takes a cluster that this build created to the previous release, which is the first to trim its log, and back. */
export async function rollBackBeforeRotation(previous: Build, current: Build): Promise<void> {
  await using cluster = await Cluster.create(current, HELD_LEVEL)
  await underLoad(cluster, previous, async (load) => {
    const rotated = await rollOut(load, { to: previous })
    // On a fast machine, the workload fills the first segment before the last node's turn.
    assert.ok(rotated.length < cluster.ids.length, 'every log has rotated before the rollback')
    await rollOut(load, { to: current, withSnapshot: true })
  })
}

/** The same, after this build has rotated and trimmed the log. */
export async function rollBackAfterRotation(previous: Build, current: Build): Promise<void> {
  await using cluster = await Cluster.create(current, [...SHORT_LOG, ...HELD_LEVEL])
  await underLoad(cluster, previous, async (load) => {
    await outrunLog(load.client)
    assert.deepEqual(await rollOut(load, { to: previous, withSnapshot: true }), cluster.ids)
    await rollOut(load, { to: current })
  })
}

/** A rolling upgrade from a release that may not run beside this one. Calls may fail, but no write may be lost. */
export async function upgradeUnsupported(unsupported: Build, current: Build): Promise<void> {
  await using cluster = await Cluster.create(unsupported)
  const { endpoints } = cluster
  await statusWhen(cluster.balsa, () => true)
  await using oldClient = new (await libraryOf(unsupported)).BalsaClient({ endpoints })
  const acknowledged: string[] = []
  let [attempts, isDone] = [0, false]
  const write = async (): Promise<void> => {
    while (!isDone) {
      const key = `writes/${attempts++}`
      await oldClient.put(key, key).then(
        () => acknowledged.push(key),
        () => sleep(100),
      )
    }
  }
  const progress = (count = acknowledged.length) => until('writes', () => acknowledged.length > count + 20)
  const operate = async (): Promise<void> => {
    for (const id of cluster.ids) {
      await progress()
      await cluster.stop(id)
      await cluster.install(id, current)
      cluster.start(id)
      if (id === cluster.ids.at(-1)) break
      // The operator may look at either side.
      for (const each of [id, cluster.ids.at(-1)!])
        await until(`advice in the log of ${each}`, () => ADVICE.test(cluster.outputOf(each)), {
          evidence: () => `\n${cluster.outputOf(each)}`,
        })
    }
    await cluster.reach(NEWEST_LEVEL)
    await progress()
  }
  await Promise.all([write(), operate().finally(() => (isDone = true))])

  await using client = new BalsaClient({ endpoints, timeoutMs: 30_000 })
  const stored = new Map<string, string>()
  for await (const entry of client.scan({ prefix: 'writes/' })) stored.set(entry.keyText, entry.text())
  assert.deepEqual(
    acknowledged.filter((key) => stored.get(key) !== key),
    [],
  )
  await assertSameHashesUnderWrites(client, endpoints)
  console.log(`All ${acknowledged.length} acknowledged writes are there, of ${attempts} attempts.`)
}

/** Nodes only hash their state at some entries, so the log must keep growing. */
async function assertSameHashesUnderWrites(client: BalsaClient, endpoints: readonly string[]): Promise<void> {
  let isDone = false
  const compared = assertSameHashes(endpoints, (await client.status()).nodes[0]!.commitIndex!)
  const write = async (): Promise<void> => {
    while (!isDone) await client.put('filler', '')
  }
  await Promise.all([write(), compared.finally(() => (isDone = true))])
}

interface Load {
  readonly cluster: Cluster
  /** Uses this build's library. */
  readonly client: BalsaClient
  readonly workload: Workload
}

/** Runs `operate` under writes, locks, jobs, logins and archiving. It must leave all nodes on this build. */
async function underLoad(
  cluster: Cluster,
  previous: Build,
  operate: (load: Load) => Promise<void>,
): Promise<void> {
  await using provider = await IdentityProvider.start()
  const { balsa, endpoints } = cluster
  await cluster.reach(PREVIOUS.level)
  const [archive, identity] = [join(cluster.directory, 'archive'), join(cluster.directory, 'identity')]
  const recipient = (await balsa('keygen', identity)).trim()
  await balsa('archive', 'start', archive, '--archive-lag', '1s', '--encrypt-to', recipient)
  await balsa('user', 'add', 'root', 'secret')
  await balsa('issuer', 'add', 'ci', '--url', provider.url, '--audience', AUDIENCE)
  await balsa('issuer', 'bind', 'ci', '--claim', 'sub=web', '--role', 'root')
  await balsa('auth', 'enable')

  const getToken = () => provider.sign({ jti: randomUUID() })
  const options = { endpoints, login: { getToken }, timeoutMs: 30_000 }
  await using client = new BalsaClient(options)
  await using oldClient = new (await libraryOf(previous)).BalsaClient(options)
  const workload = new Workload({ previous: oldClient, current: client })
  let isDone = false
  const run = async (): Promise<void> => {
    await until('the first tokens', async () => (await client.get('rounds')) !== undefined)
    await workload.progress()
    await operate({ cluster, client, workload })
    await cluster.reach(NEWEST_LEVEL)
    await workload.progress()
    await assertSameHashes(endpoints, (await client.status()).nodes[0]!.commitIndex!)
  }
  const [calls] = await Promise.all([
    keepLoggingIn(endpoints, { user: 'root', password: 'secret' }, () => isDone),
    workload.run(() => isDone),
    run().finally(() => (isDone = true)),
  ])
  await untilArchived(cluster, (await client.put('upgraded', 'yes')).revision)
  await balsa('archive', 'verify', '--from', archive, '--identity', identity)
  console.log(`${workload.summary}\n${calls} calls with Balsa's own tokens.`)
}

interface Change {
  readonly to: Build
  readonly flags?: readonly string[]
  /** Keeps the first node down until the others have trimmed their logs, so that the other release sends a snapshot. */
  readonly withSnapshot?: boolean
}

/**
 * Restarts the nodes one at a time. Each then takes over, so that both releases lead. Halfway, the leader crashes.
 *
 * @returns the nodes whose log had rotated by their turn
 */
async function rollOut({ cluster, client, workload }: Load, change: Change): Promise<string[]> {
  const { to, withSnapshot = false } = change
  const flags = [...SHORT_LOG, ...(change.flags ?? [])]
  const rotated: string[] = []
  for (const [i, id] of cluster.ids.entries()) {
    await cluster.stop(id)
    if (await cluster.hasRotated(id)) rotated.push(id)
    await cluster.install(id, to)
    const missed = i === 0 && withSnapshot ? await outrunLog(client) : undefined
    const node = cluster.start(id, flags)
    const snapshot = missed && (await installedSnapshot(node))
    const { nodes } = await statusWhen(cluster.balsa, () => true)
    assert.equal(nodes.find((each) => each.id === id)!.version, to.version)
    if (snapshot !== undefined) {
      const sender = cluster.buildOf(snapshot.peer)
      assert.notEqual(sender, to)
      const index = await assertSameHashes(cluster.endpoints, snapshot.index)
      console.log(
        `A snapshot of entry ${snapshot.index} went from ${sender.name} to ${to.name}, and the hashes agree at entry ${index}.`,
      )
    }
    await workload.progress()
    await cluster.balsa('transfer-leader', id)
    await workload.progress()
    if (id === CRASHING_NODE) {
      await cluster.crash(id)
      await workload.progress()
      cluster.start(id, flags)
      await statusWhen(cluster.balsa, () => true)
    }
    for (const [key, value] of missed ?? []) {
      const entry = await client.get(key)
      assert.ok(entry && value.equals(entry.value), `${key} differs after the snapshot`)
    }
  }
  console.log(`All nodes run ${to.name}. ${rotated.length} of their logs had rotated.`)
  return rotated
}

function libraryOf({ tree }: Build): Promise<{ BalsaClient: typeof BalsaClient }> {
  return import(pathToFileURL(join(tree, 'dist/index.js')).href)
}
