import { type AccessControl, ROOT } from '../../../src/kv/access/access-control.ts'
import type { ApplyResult, StateMachine } from '../../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../../src/raft/types.ts'
import type { Permission, AccessChange } from '../../../src/wire/access/access-control.ts'
import { decodeCommand, decodeSessionChange } from '../../../src/wire/log/command.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import { Rng } from '../engine/rng.ts'
import type { LedgerChange } from '../ledger-types.ts'
import type { NodeSetup } from '../node.ts'
import { ROTATING_ISSUER } from '../tokens/issuer.ts'
import { BEARER, passwordHashOf } from '../tokens/model.ts'
import type { WorldView } from '../world-view.ts'
import { EXPIRED_TOKEN, externalIdentity } from '../../../src/kv/access/identity.ts'
import { bindingId } from '../../../src/kv/access/issuers.ts'
import { type Binding, type Issuer, NO_ISSUER } from '../../../src/wire/access/issuers.ts'
import { STANDBY_SITE, type SwarmPlan } from './features.ts'

/** The user and role of all applications. A task runner has this role, but a user of its own. */
const APP = 'app'

/** The permission to write these keys comes and goes. */
const GUARDED_PREFIX = 'passing '

const range = (from: string, to: string, write: boolean): Permission => ({
  from: Buffer.from(from),
  to: Buffer.from(to),
  read: true,
  write,
})

const GUARDED = range(GUARDED_PREFIX, 'passing!', true)
const PERMANENT = [range('', '', false), range('a', 'p', true), range('probe', 'q', true)]

const ISSUER: Issuer = { ...NO_ISSUER, name: 'sso', url: 'urn:sso', audience: 'balsa', jwks: '{"keys":[]}' }
const bindingFor = (role: string, subject = APP): Binding => ({
  role,
  claims: [{ name: 'sub', value: subject, isPrefix: false }],
})

/** An application with a token has both roles. The binding of the second, which may write guarded keys, comes and goes. */
const GUARDED_ROLE = 'guarded'
const EXTERNAL_APP = externalIdentity(
  ISSUER.name,
  APP,
  [APP, GUARDED_ROLE].map((role) => bindingId(ISSUER, bindingFor(role))),
)

/** Sets up access control, then keeps turning it on and off, and granting and revoking a permission. */
export class SimulatedAccess {
  readonly #world: WorldView
  readonly #rng: Rng
  #hasGuardedChange = false
  readonly #hasIssuer: boolean
  /** The task runners whose tokens have expired. */
  readonly #expired = new Set<string>()

  constructor(world: WorldView, hasIssuer: boolean) {
    this.#hasIssuer = hasIssuer
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'access')
  }

  /**
   * Passwords are checked on other threads, so callers without a token are identified by their machines, or by a bare
   * name.
   */
  readonly userOf: NodeSetup['userOf'] = ({ address = '', authorization, isNode }) => {
    if (authorization === BEARER) return BEARER
    if (
      isNode ||
      authorization === ROOT ||
      address.startsWith('operator') ||
      address.startsWith(STANDBY_SITE)
    )
      return ROOT
    const runner = this.#world.plan.swarm!.taskRunners.find((name) => address.startsWith(name))
    if (runner !== undefined) return this.#expired.has(runner) ? EXPIRED_TOKEN : runner
    return this.#hasIssuer ? EXTERNAL_APP : APP
  }

  /** A task runner's token expires, and is replaced after this many milliseconds. */
  expireToken(runner: string, milliseconds: number): void {
    if (this.#world.leaderNode?.replica?.accessControl.enabled !== true) return
    this.#world.trace.note(runner, () => `has an expired token for ${Math.round(milliseconds)} ms`)
    this.#expired.add(runner)
    this.#world.undoAfter(milliseconds, () => void this.#expired.delete(runner))
  }

  /** A task runner loses its role, until the next round of changes grants it again. */
  revokeRole(runner: string): void {
    this.#propose({ action: 'revokeRole', user: runner, role: APP })
  }

  start(): void {
    const world = this.#world
    const machine = world.leaderNode?.replica?.machine
    const accessControl = machine?.accessControl
    const [step] =
      machine === undefined
        ? []
        : [...missingSteps(machine.accessControl, world.plan.swarm!), ...this.#missingForTokens(machine)]
    const change = step ?? (accessControl && this.#nextChange(accessControl))
    if (change !== undefined) this.#propose(change)
    world.events.after(accessControl && !step ? this.#rng.exponential(800) : 100, () => this.start())
  }

  changed({ key }: LedgerChange): void {
    this.#hasGuardedChange ||= key.startsWith(GUARDED_PREFIX)
  }

  applied({ data, index, kind }: LogEntry, result: ApplyResult, { accessControl }: StateMachine): void {
    if (kind === EntryKind.Session && 'code' in result && result.code !== 'SESSION_EXPIRED') {
      // Only changes without a valid login, whose stored form starts with a space, may be refused.
      const { byLeader, type, user } = decodeSessionChange(data)
      if (type === 'close' && (byLeader === true || (user !== undefined && !user.startsWith(' '))))
        this.#world.broken('permissions', `entry ${index} could not close a session: ${result.message}`)
    }
    const isForbidden = this.#hasGuardedChange && accessControl.enabled && !this.#isGranted(accessControl)
    this.#hasGuardedChange = false
    if (isForbidden && kind === EntryKind.Command && decodeCommand(data).user !== ROOT)
      this.#world.broken('permissions', `entry ${index} changed a key that its user may not write`)
  }

  #missingForTokens({ accessControl }: StateMachine): Change[] {
    const user = accessControl.user(BEARER)
    if (user === undefined)
      return [
        {
          action: 'addUser',
          user: BEARER,
          password: passwordHashOf(Rng.of(this.#world.plan.seed, 'password')),
        },
      ]
    if (user.roles.length === 0) return [{ action: 'grantRole', user: BEARER, role: APP }]
    const issuer = stored(accessControl, ROTATING_ISSUER)
    if (issuer === undefined) return [{ action: 'setIssuer', issuer: ROTATING_ISSUER }]
    return issuer.bindings.length > 0
      ? []
      : [{ action: 'bind', issuer: { ...issuer, bindings: [bindingFor(APP, BEARER)] } }]
  }

  #propose(change: Change): void {
    this.#world.changeAccessControl({
      user: '',
      role: '',
      password: NO_BYTES,
      permission: null,
      force: true,
      ...change,
    })
  }

  #isGranted(accessControl: AccessControl): boolean {
    return this.#hasIssuer ? isBound(accessControl, GUARDED_ROLE) : has(accessControl, GUARDED)
  }

  #nextChange(accessControl: AccessControl): Change | undefined {
    if (!this.#world.isInjectingFaults) return undefined
    if (!accessControl.enabled) return { action: 'enable' }
    if (this.#rng.chance(0.15)) return { action: 'disable' }
    if (this.#hasIssuer)
      return bindingChange(this.#isGranted(accessControl) ? 'unbind' : 'bind', GUARDED_ROLE)
    const action = has(accessControl, GUARDED) ? 'revokePermission' : 'grantPermission'
    return { action, role: APP, permission: GUARDED }
  }
}

type Change = Partial<AccessChange> & Pick<AccessChange, 'action'>

function missingSteps(accessControl: AccessControl, { hasIssuer, taskRunners }: SwarmPlan): Change[] {
  const steps: [isDone: boolean, Change][] = [
    [accessControl.user(APP) !== undefined, { action: 'addUser', user: APP }],
    [accessControl.user(ROOT) !== undefined, { action: 'addUser', user: ROOT }],
    [accessControl.table.roles.some(({ name }) => name === APP), { action: 'addRole', role: APP }],
    [accessControl.user(APP)?.roles.includes(APP) === true, { action: 'grantRole', user: APP, role: APP }],
    ...PERMANENT.map((permission): [boolean, Change] => [
      has(accessControl, permission),
      { action: 'grantPermission', role: APP, permission },
    ]),
  ]
  for (const user of taskRunners)
    steps.push(
      [accessControl.user(user) !== undefined, { action: 'addUser', user }],
      [accessControl.user(user)?.roles.includes(APP) === true, { action: 'grantRole', user, role: APP }],
    )
  if (hasIssuer)
    steps.push(
      [accessControl.role(GUARDED_ROLE) !== undefined, { action: 'addRole', role: GUARDED_ROLE }],
      [
        has(accessControl, GUARDED, GUARDED_ROLE),
        { action: 'grantPermission', role: GUARDED_ROLE, permission: GUARDED },
      ],
      [stored(accessControl, ISSUER) !== undefined, { action: 'setIssuer', issuer: ISSUER }],
      [isBound(accessControl, APP), bindingChange('bind', APP)],
    )
  return steps.flatMap(([isDone, change]) => (isDone ? [] : [change]))
}

function bindingChange(action: 'bind' | 'unbind', role: string): Change {
  return { action, issuer: { ...NO_ISSUER, name: ISSUER.name, bindings: [bindingFor(role)] } }
}

function stored({ table }: AccessControl, { name }: Issuer): Issuer | undefined {
  return table.issuers?.find((each) => each.name === name)
}

function isBound(accessControl: AccessControl, role: string): boolean {
  return stored(accessControl, ISSUER)?.bindings.some((each) => each.role === role) === true
}

function has(accessControl: AccessControl, { from }: Permission, role = APP): boolean {
  return accessControl.role(role)?.permissions.some((each) => Buffer.compare(each.from, from) === 0) === true
}
