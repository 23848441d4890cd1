// Three machines whose Debian package is upgraded and rolled back, while clients with all kinds of tokens write.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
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
  work,
} from './machine.ts'
import { keepLoggingIn } from './logins.ts'
import { PREVIOUS } from './previous.ts'

/** Upgrades with the level held, rolls back, and upgrades for good. No write may fail or be repeated. */
export async function upgrade(oldPackage: string): Promise<void> {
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
  await using client = new BalsaClient({ endpoints, login: { getToken }, timeoutMs: 30_000 })
  let [writes, isDone] = [0, false]
  const write = async (): Promise<void> => {
    while (!isDone) assert.equal(await client.increment('writes'), ++writes)
  }
  const operate = async (): Promise<void> => {
    await until('tokens from the previous release', async () => (await client.get('rounds')) !== undefined)
    await cluster.roll(DEBIAN_PACKAGE, '--max-feature-level', `${PREVIOUS.level}`)
    // A node does not need its files: every machine gets another package while its node runs.
    for (const root of roots) await installPackage(oldPackage, root)
    for (const [i, endpoint] of endpoints.entries()) {
      assert.ok((await fetch(`http://${endpoint}/console`)).ok)
      await balsa('transfer-leader', `n${i}`)
      await untilArchived({ balsa }, (await client.put('leader', `n${i}`)).revision)
    }
    await cluster.roll(undefined)
    await cluster.reach(PREVIOUS.level)
    await cluster.roll(DEBIAN_PACKAGE)
    await cluster.reach(NEWEST_LEVEL)
    const before = writes
    await until('a write after the upgrade', () => writes > before)
  }
  const logins = keepLoggingIn(endpoints, { user: 'root', password: 'secret' }, () => isDone)
  const [calls] = await Promise.all([logins, write(), operate().finally(() => (isDone = true))])
  await untilArchived({ balsa }, (await client.put('upgraded', 'yes')).revision)
  await balsa('archive', 'verify', '--from', archive, '--identity', identity)
  console.log(
    `${writes} increments, each applied once, and ${calls} calls with Balsa's own tokens, through nine restarts.`,
  )
}

/** Three nodes, each from a package under its own root directory. */
class Machines implements AsyncDisposable {
  readonly roots: readonly string[]
  readonly endpoints: string[]
  readonly #peers: readonly string[]
  readonly #nodes: Background[]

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

  /** Restarts the nodes one at a time, and installs a package, if one is given, while each is down. */
  async roll(file: string | undefined, ...flags: string[]): Promise<void> {
    for (const [i, node] of this.#nodes.entries()) {
      await node[Symbol.asyncDispose]()
      assert.equal(node.child.exitCode, 0, node.output)
      assert.doesNotMatch(node.output, /internal error/)
      if (file !== undefined) await installPackage(file, this.roots[i])
      this.#nodes[i] = this.#serve(i, flags)
      await statusWhen(this.balsa, () => true)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.#nodes) await node[Symbol.asyncDispose]()
  }

  #serve(i: number, flags: readonly string[]): Background {
    const peers = this.#peers.map((address, n) => `n${n}=${address}`).join()
    const member = ['--id', `n${i}`, '--data', `upgrade-${i}`, '--peers', peers]
    const addresses = ['--listen', this.endpoints[i]!, '--peer-listen', this.#peers[i]!]
    return new Background(
      [join(this.roots[i]!, 'usr/bin/balsa'), 'serve', ...member, ...addresses, ...flags],
      BARE,
    )
  }
}
