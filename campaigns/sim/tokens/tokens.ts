import type { NodeId } from '../../../src/raft/types.ts'
import { status } from '../../../src/rpc/status.ts'
import { ISSUER_KEYS_FILE } from '../../../src/storage/issuer-keys-file.ts'
import { NO_CHANGE } from '../../../src/wire/access/access-control.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import type { WorldView } from '../world-view.ts'
import { TokenCalls } from './calls.ts'
import { ROTATING_ISSUER, SimulatedIssuer } from './issuer.ts'
import { BEARER, passwordHashOf, type Revocation, type Token, TokenModel } from './model.ts'
import { RenewingClient } from './renewing-client.ts'

const RETRY_MS = 250

/** Calls and revocations choose among this many of the newest tokens. */
const RECENT = 6

/** Issues, uses and revokes tokens while the faults last. Afterward, `probe` checks what must eventually happen. */
export class SimulatedTokens {
  readonly issuer: SimulatedIssuer
  readonly model: TokenModel
  /** True once `probe` has finished. */
  isDone = false
  readonly #world: WorldView
  readonly #rng: Rng
  readonly #process: Process
  readonly #calls: TokenCalls
  readonly #clients = new Map<'own' | 'external', RenewingClient>()
  readonly #awaited = new Set<{ readonly event: string }>()
  #runningTasks = 0

  constructor(world: WorldView) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'tokens')
    this.#process = new Process(BEARER, world.events)
    this.issuer = new SimulatedIssuer(world)
    this.model = new TokenModel(world, this.issuer)
    this.#calls = new TokenCalls(world, this.#process, this.model, this.issuer)
  }

  /** Describes what has not happened yet. */
  get problem(): string {
    const events = new Set(Array.from(this.#awaited, ({ event }) => event))
    return `still waiting until ${[...events].join(' and ')} (last error: ${this.#calls.lastError})`
  }

  start(): void {
    const rng = this.#rng
    this.#every(900, async () => this.#distribute(await this.#calls.issue(this.#anyNode())))
    this.#every(1500, async () => this.#changeIssuer())
    this.#every(1500, () => this.#endTokens())
    this.#every(400, async () => {
      const { tokens } = this.model
      if (tokens.length > 0) await this.#use(rng.pick(tokens.slice(-RECENT)))
    })
    this.#every(1000, async () => this.#clients.get(rng.pick(['own', 'external']))?.seesOwnWrite())
  }

  async probe(): Promise<void> {
    await this.#until('the setup and all calls have ended', () => this.#hasIssuer && this.#runningTasks === 0)
    // This also follows any change of the password that is still in the log.
    await this.#until(
      'access control is on',
      async () => (await this.#calls.change(this.#anyNode(), { action: 'enable' })) === status.OK,
    )
    await Promise.all([this.#probeOwnTokens(), this.#probeRotation()])
    await this.#until('the watches of revoked tokens have ended', () => !this.#calls.hasRevokedWatch)
    await this.#probeOutage()
    this.isDone = true
  }

  // ---- during the faults ----

  /** Starts a task at random intervals, once the user has its role. Tasks overlap, so a stuck node delays no others. */
  #every(meanMs: number, task: () => Promise<unknown>): void {
    const world = this.#world
    world.events.after(this.#rng.exponential(meanMs), () => {
      if (!world.isInjectingFaults) return
      this.#every(meanMs, task)
      if (!world.nodes.some(({ replica }) => replica?.accessControl.user(BEARER)?.roles.length)) return
      this.#runningTasks++
      task().then(
        () => this.#runningTasks--,
        (error: unknown) => world.threw(error),
      )
    })
  }

  /** True once the leader has applied the binding, which is the last step of the setup. */
  get #hasIssuer(): boolean {
    const { issuers = [] } = this.#world.leaderNode?.replica?.accessControl.table ?? {}
    return issuers.some(({ bindings, name }) => name === ROTATING_ISSUER.name && bindings.length > 0)
  }

  #anyNode(): NodeId {
    return this.#rng.pick(this.#world.ids)
  }

  #use(token: Token): Promise<number> {
    return this.#calls.use(token, this.#anyNode(), this.#rng.pick(['get', 'put']), this.#rng.chance(0.3))
  }

  /** Opens a watch with a new token, often on the node that is furthest behind. The first one also starts a client. */
  #distribute(token: Token | undefined): void {
    if (token === undefined) return
    const [last] = this.#world.nodes
      .filter(({ up }) => up)
      .sort((a, b) => a.replica!.applied.index - b.replica!.applied.index)
    this.#calls.watch(token, last !== undefined && this.#rng.chance(0.5) ? last.id : this.#anyNode())
    const origin = originOf(token)
    if (this.#clients.has(origin)) return
    const source = (): Token => {
      const tokens = this.model.tokens.filter((each) => originOf(each) === origin)
      return tokens.findLast((each) => this.model.isGood(each)) ?? tokens.at(-1)!
    }
    this.#clients.set(origin, new RenewingClient(this.#world, `${origin} ${BEARER}`, source))
  }

  #changeIssuer(): void {
    const [issuer, rng] = [this.issuer, this.#rng]
    if (!this.#hasIssuer || issuer.isDown) return
    if (rng.chance(0.7)) issuer.rotate()
    if (rng.chance(0.4)) issuer.withdrawOlderKeys()
    this.#distribute(this.model.addExternal())
    if (!rng.chance(0.4)) return
    issuer.isDown = true
    this.#world.undoAfter(rng.exponential(4000), () => void (issuer.isDown = false))
  }

  async #endTokens(): Promise<void> {
    const [world, rng] = [this.#world, this.#rng]
    if (rng.chance(0.3)) return this.#changePassword()
    const tokens = this.model.tokens.filter((each) => originOf(each) === 'own').slice(-RECENT)
    if (tokens.length === 0) return
    const token = rng.pick(tokens)
    const successor = this.#delayFollower()
    await this.#revoke(rng.pick(token.revocations))
    if (successor === undefined || !world.isInjectingFaults) return void (await this.#use(token))
    world.leaderNode?.transferLeadership(successor)
    await this.#process.sleep(rng.between(50, 300))
    if (world.leader === successor) world.countRequest('tokens: new leaders right after a revocation')
    await this.#calls.use(token, successor, 'put')
  }

  /** May make a follower apply the next change late, which the planned faults rarely do at the right moment. */
  #delayFollower(): NodeId | undefined {
    const world = this.#world
    const id = this.#rng.pick(world.ids)
    // The checks of leases and locks have time limits that depend on the planned faults.
    const mayDisturb = world.faults.size > 0 && world.plan.leaseHolders + world.plan.lockTakers === 0
    if (!mayDisturb || id === world.leader) return undefined
    world.node(id).applySlowly(500)
    return id
  }

  /** Goes straight to the leader, because a request that the network delays could end the tokens of `probe`. */
  #changePassword(): void {
    const [world, model] = [this.#world, this.model]
    const earlier = model.passwords.length
    const change = { ...NO_CHANGE, action: 'setPassword', user: BEARER, password: passwordHashOf(this.#rng) }
    const lagging = this.#delayFollower()
    // Nothing may wait for this, because it never settles if the leader crashes.
    world
      .writeAsRoot({ type: 'rights', ...change })
      .then(async (result) => {
        if (result === undefined) return
        while (model.replacedPasswords.length < earlier) model.replacedPasswords.push(world.ledger.revision)
        const token = await this.#calls.issue(world.leader ?? this.#anyNode())
        if (token !== undefined) this.#calls.watch(token, lagging ?? this.#anyNode())
      })
      .catch((error: unknown) => world.threw(error))
  }

  async #revoke(revocation: Revocation): Promise<void> {
    const { action, token } = revocation
    revocation.isRequested = true
    await this.#until(`${action} is acknowledged`, async () => {
      const code = await this.#calls.change(this.#anyNode(), { action, token })
      if (code !== status.OK) return false
      this.#world.trace.note(BEARER, () => `${action} ${token} is acknowledged`)
      revocation.revision = Math.min(revocation.revision, this.#world.ledger.revision)
      return true
    })
  }

  // ---- after the faults ----

  async #probeOwnTokens(): Promise<void> {
    await Promise.all(
      this.#world.ids.map(async (id) => this.#expectEverywhere(await this.#issueAt(id), status.OK)),
    )
    this.#distribute(await this.#issueAt(this.#anyNode()))
    await this.#probeRenewal('own', async ({ revocations }) => {
      await this.#issueAt(this.#anyNode())
      await this.#revoke(revocations.find(({ action }) => action === 'revokeToken')!)
    })
  }

  async #probeRotation(): Promise<void> {
    this.#distribute(this.model.addExternal())
    await this.#probeRenewal('external', async () => {
      this.issuer.rotate()
      this.issuer.withdrawOlderKeys()
      await this.#expectEverywhere(this.model.addExternal(), status.OK)
    })
  }

  /** @param replace provides a new token, and ends the given one */
  async #probeRenewal(origin: 'own' | 'external', replace: (token: Token) => Promise<void>): Promise<void> {
    const client = this.#clients.get(origin)!
    await this.#until(`the client with ${origin} tokens has recovered`, () => client.seesOwnWrite())
    const token = client.token!
    client.mustKeepWatching = true
    await replace(token)
    await this.#expectEverywhere(token, status.UNAUTHENTICATED)
    await this.#until(`the client has replaced its ${origin} token`, () => client.seesOwnWrite())
  }

  /** A node restarts while the issuer is down, and finds the keys on its disk or at a peer. */
  async #probeOutage(): Promise<void> {
    const [world, issuer] = [this.#world, this.issuer]
    const node = world.node(this.#anyNode())
    // A node that is restarted may refuse a token until it has replayed the addition of the issuer.
    for (const client of this.#clients.values()) client.mustKeepWatching = false
    const token = this.model.addExternal()
    const losesFile = world.ids.length > 1 && this.#rng.chance(0.5)
    const keeper = losesFile ? world.nodes.find((other) => other !== node)! : node
    await this.#until(`${keeper.id} has saved the issuer's keys`, async () => {
      await this.#calls.use(token, keeper.id, 'get')
      return Buffer.from(keeper.disk.image().files.get(ISSUER_KEYS_FILE) ?? []).includes(issuer.key.x)
    })
    issuer.isDown = true
    node.crash(false)
    if (losesFile) {
      const image = node.disk.image()
      node.disk.restore({
        ...image,
        files: new Map([...image.files].filter(([name]) => name !== ISSUER_KEYS_FILE)),
      })
    }
    node.start()
    await this.#until(`${node.id} reports the outage`, () =>
      node.conditions.some(({ kind }) => kind === 'issuer'),
    )
    await this.#expect(token, node.id, status.OK)
    world.countRequest(`issuer: outages survived ${losesFile ? 'without' : 'with'} saved keys`)
    issuer.isDown = false
    // A new key clears the condition sooner than the next retry would.
    issuer.rotate()
    await this.#expect(this.model.addExternal(), node.id, status.OK)
  }

  async #issueAt(node: NodeId): Promise<Token> {
    let token: Token | undefined
    await this.#until(`${node} issues a good token`, async () => {
      token = await this.#calls.issue(node)
      return token !== undefined && this.model.isGood(token)
    })
    return token!
  }

  async #expectEverywhere(token: Token, code: number): Promise<void> {
    await Promise.all(this.#world.ids.map((node) => this.#expect(token, node, code)))
  }

  #expect(token: Token, node: NodeId, code: number): Promise<void> {
    const event = `${node} ${code === status.OK ? 'accepts' : 'refuses'} the ${token.kind} token`
    return this.#until(event, async () => (await this.#calls.use(token, node, 'get')) === code)
  }

  async #until(event: string, hasHappened: () => boolean | Promise<boolean>): Promise<void> {
    const wait = { event }
    this.#awaited.add(wait)
    while (!(await hasHappened())) await this.#process.sleep(RETRY_MS)
    this.#awaited.delete(wait)
  }
}

function originOf({ kind }: Token): 'own' | 'external' {
  return kind === 'external' ? 'external' : 'own'
}
