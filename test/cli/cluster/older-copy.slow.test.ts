import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { cp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import { OlderCopyError } from '../../../src/common/errors.ts'
import type { RunningNode } from '../../../src/server/node.ts'
import { peersOf, launchMember } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsa } from '../support/balsa.ts'

/** Three in-process nodes, each on a directory that a test may swap. */
class Nodes implements AsyncDisposable {
  readonly #dir: string
  readonly #peers: string
  readonly #running = new Map<string, RunningNode>()

  constructor(dir: string, peers: string) {
    this.#dir = dir
    this.#peers = peers
  }

  dataOf(id: string): string {
    return join(this.#dir, id)
  }

  /** @param peers the peer addresses given to this node */
  async start(id: string, dir = this.dataOf(id), peers = this.#peers): Promise<RunningNode> {
    const node = await launchMember({ id, dir, peers, clusterName: 'copies' })
    if (dir === this.dataOf(id)) this.#running.set(id, node)
    return node
  }

  async stop(id: string): Promise<void> {
    await this.#running.get(id)!.stop()
    this.forget(id)
  }

  /** Forgets a node that stopped on its own. */
  forget(id: string): void {
    this.#running.delete(id)
  }

  /** The peer list, with a different address for one node. */
  async withOtherAddress(id: string): Promise<string> {
    const [, port] = (await peersOf(1)).split('=')
    return this.#peers.replace(new RegExp(`${id}=[^,]*`), `${id}=${port!}`)
  }

  get addresses(): string[] {
    return [...this.#running.values()].map(({ clientAddress }) => clientAddress)
  }

  async put(key: string): Promise<void> {
    await using client = new BalsaClient({ endpoints: this.addresses, timeoutMs: 20_000 })
    await client.put(key, 'x')
    // A majority confirmed the read, and by then each node knows how far the others' logs go.
    assert.ok(await client.get(key))
  }

  has(key: string): Promise<boolean> {
    return holds(this.addresses, key)
  }

  /** Waits until all running nodes are healthy, or until the given node's health matches the pattern. */
  async healthy(id?: string, health = /^serving$/): Promise<void> {
    await using client = new BalsaClient({ endpoints: this.addresses, timeoutMs: 20_000 })
    await until(`${id ?? 'every node'} to become ${health}`, async () => {
      const { nodes } = await client.status()
      const meant = nodes.filter((node) => id === undefined || node.id === id)
      return meant.length > 0 && meant.every((node) => health.test(node.health ?? ''))
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const id of this.#running.keys()) await this.stop(id)
  }
}

async function holds(endpoints: readonly string[], key: string): Promise<boolean> {
  await using client = new BalsaClient({ endpoints, timeoutMs: 20_000 })
  return (await client.get(key)) !== undefined
}

/** Three serving nodes. */
async function cluster(dir: string): Promise<Nodes> {
  const nodes = new Nodes(dir, await peersOf(3))
  await Promise.all(['n1', 'n2', 'n3'].map((id) => nodes.start(id)))
  await nodes.put('before')
  await nodes.healthy()
  return nodes
}

/** The error that stopped a node. */
async function endOf(node: RunningNode): Promise<OlderCopyError> {
  const error = await node.stopped
  assert.ok(error instanceof OlderCopyError, String(error))
  assert.equal(error.exitCode, 8)
  return error
}

describe('a node that is started on an older copy of its data directory', () => {
  it('stops permanently if a peer knows of newer state, and can rejoin with the newest copy', async () => {
    const dir = temporaryDirectory()
    await using nodes = await cluster(dir)
    const data = nodes.dataOf('n1')
    await nodes.stop('n1')
    await cp(data, `${data}.copy`, { recursive: true })
    await cp(data, `${data}.twin`, { recursive: true })
    await nodes.stop('n2')
    await nodes.start('n1')
    await nodes.put('after')

    const twin = await nodes.start('n1', `${data}.twin`, await nodes.withOtherAddress('n1'))
    await endOf(twin)
    await nodes.put('beside a copy')

    await nodes.stop('n1')
    await rename(data, `${data}.newest`)
    await rename(`${data}.copy`, data)
    const [old] = await Promise.all([nodes.start('n1'), nodes.start('n2')])
    assert.match((await endOf(old)).message, /is an older copy of n1's .*: n3 knows of a newer one/)
    await assert.rejects(nodes.start('n1'), OlderCopyError, 'though nobody was asked')
    const told = await balsa('recover', '--data', data)
    assert.equal(told.exitCode, 8)
    assert.match(told.text, /is an older copy of n1's/)

    await rm(data, { recursive: true })
    await rename(`${data}.newest`, data)
    await nodes.start('n1')
    await nodes.healthy()
    assert.ok(await nodes.has('beside a copy'))
  })

  it('is detected after the cluster continued with it, as soon as a peer that knows of newer state returns', async () => {
    const dir = temporaryDirectory()
    await using nodes = await cluster(dir)
    const data = nodes.dataOf('n1')
    await nodes.stop('n1')
    await cp(data, `${data}.copy`, { recursive: true })
    await nodes.stop('n2')
    await nodes.start('n1')
    await nodes.put('lost')
    await nodes.stop('n1')
    await nodes.stop('n3')
    await rm(data, { recursive: true })
    await rename(`${data}.copy`, data)
    await Promise.all([nodes.start('n1'), nodes.start('n2')])
    assert.equal(await nodes.has('lost'), false, 'nobody can know')

    const left = await endOf(await nodes.start('n3'))
    assert.match(left.message, /While n3 was offline, n1 was started on an older copy/)
    await assert.rejects(nodes.start('n3'), OlderCopyError, 'it has nothing to say against n1 any more')
    nodes.forget('n3')
    await nodes.put('after')
    await nodes.healthy('n1', /acknowledged writes held by n3 may be missing/)

    const recover = ['recover', '--data', nodes.dataOf('n3'), '--endpoints', nodes.addresses.join(',')]
    const told = await balsa(...recover)
    assert.equal(told.exitCode, 8)
    assert.match(told.text, /While n3 was offline/)

    const file = join(dir, 'backup')
    const copied = await balsa('backup', file, '--data', nodes.dataOf('n3'))
    assert.equal(copied.exitCode, 0, copied.errors)
    const rescue = { id: 'n1', dir: join(dir, 'rescued'), peers: await peersOf(1), clusterName: 'rescued' }
    const restore = ['restore', file, '--node', 'n1', '--data', rescue.dir, '--members', 'n1']
    assert.equal((await balsa(...restore, '--cluster-name', 'rescued')).exitCode, 0)
    const rescued = await launchMember(rescue)
    assert.ok(await holds([rescued.clientAddress], 'lost'), 'what is missing can be read')
    await rescued.stop()

    const done = await balsa(...recover, '--yes')
    assert.equal(done.exitCode, 0, done.errors)
    assert.ok(readdirSync(nodes.dataOf('n3')).includes('damaged-1-log'), 'what only n3 knew is kept')
    await nodes.start('n3')
    await nodes.healthy()
    assert.ok(await nodes.has('after'))
  })
})
