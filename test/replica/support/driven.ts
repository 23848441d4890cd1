import assert from 'node:assert/strict'
import { pino } from 'pino'
import { Stopwatch } from '../../../src/common/clock.ts'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { KvStateMachine } from '../../../src/kv/state-machine.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import { RaftNode } from '../../../src/raft/node.ts'
import { EntryKind, type NodeId } from '../../../src/raft/types.ts'
import type { RoleStatus, Write } from '../../../src/raft/boundary.ts'
import type { Message } from '../../../src/raft/messages.ts'
import type { Pending, PendingRead, PendingWrite } from '../../../src/replica/pending.ts'
import { Checkpointer } from '../../../src/replica/state/checkpointer.ts'
import type { Driver } from '../../../src/replica/driver.ts'
import { type DriverConfig, wireDriver } from '../../../src/replica/wiring/driver.ts'
import type { StopError } from '../../../src/common/errors.ts'
import { FastWrites } from '../../../src/replica/writes/fast-writes.ts'
import type { HeldChanges } from '../../../src/wire/exchange/fast-writes.ts'
import { MemoryLogStore, MemoryStateStore } from '../../../src/storage/memory-stores.ts'
import { encodeCommand } from '../../../src/wire/log/command.ts'
import type { CommandResult, KeyEntry } from '../../../src/wire/types.ts'
import { configurationCodec } from '../../../src/wire/log/configuration.ts'
import { sealEntries } from '../../../src/wire/log/entry.ts'
import type { ErrorDetail } from '../../../src/wire/errors/error-detail.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { Diagnosis } from '../../../src/telemetry/diagnosis.ts'
import { LifecycleNotes } from '../../../src/replica/lifecycle/heartbeat-notes.ts'
import { ReplicaEvents } from '../../../src/replica/events.ts'
import type { ReadResponse, ReadRequest } from '../../../src/wire/keys/reads.ts'
import { SlowLog } from '../../../src/telemetry/slow-log.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'

/** Leaves the time of day out of heartbeats. */
export const NO_CLOCKS = {
  informed: new Set<string>(),
  addTo: <Sent>(message: Sent) => message,
  received() {},
}

export const TICK_MS = 10

/** The end of a first leader's log: its no-op, the feature level and the identity. */
export const FOUNDED_INDEX = 3

/** The index of its first write, which follows a stamp. */
export const FIRST_WRITE_INDEX = FOUNDED_INDEX + 2

const SETTINGS: DriverConfig = {
  tickMs: TICK_MS,
  maxWaitingProposals: 100,
  maxWaitingBytes: 1024 * 1024,
  maxUnwrittenBytes: 64 * 1024 * 1024,
  logKeepBytes: 64 * 1024 * 1024,
  maxRequestBytes: 4 * 1024 * 1024,
}

/** An in-memory log whose appends can be held until the test releases them. */
class GatedLog extends MemoryLogStore {
  /** The writes of each append. */
  readonly appends: (readonly Write[])[] = []
  held = false
  #release: ((error?: Error) => void) | undefined

  get waiting(): boolean {
    return this.#release !== undefined
  }

  override async append(writes: readonly Write[], held?: HeldChanges): Promise<void> {
    this.appends.push(writes)
    if (this.held) {
      await new Promise<void>((resolve, reject) => {
        this.#release = (error) => (error === undefined ? resolve() : reject(error))
      })
    }
    await super.append(writes, held)
  }

  release(error?: Error): void {
    assert.ok(this.#release, 'no append is under way')
    const release = this.#release
    this.#release = undefined
    release(error)
  }
}

/** A disk space guard that the test controls. */
class TestGuard {
  readonly alert = true
  lowSpaceBytes: number | undefined
  refused: ErrorDetail | undefined
  readonly reports: [NodeId, number | undefined][] = []

  peerReported(id: NodeId, lowSpaceBytes: number | undefined): void {
    this.reports.push([id, lowSpaceBytes])
  }

  refusal(): ErrorDetail | undefined {
    return this.refused
  }
}

/** A request whose outcome is ignored. */
export const IGNORED: Pending<unknown> = { succeed() {}, fail() {} }

/** A write and its outcome. */
export class RecordedWrite implements PendingWrite, Pending<CommandResult> {
  readonly request = this
  readonly kind = EntryKind.Command
  readonly data: Uint8Array
  readonly takesSpace: boolean
  readonly responses: (CommandResult | ErrorDetail)[] = []

  constructor(key: string, value: string | Uint8Array = 'v', takesSpace = true) {
    this.takesSpace = takesSpace
    const operation = { type: 'put', key: Buffer.from(key), value: Buffer.from(value) } as const
    this.data = encodeCommand({ session: 0, sequence: 0, firstUnacked: 0, operation })
  }

  succeed(result: CommandResult): void {
    this.responses.push(result)
  }

  fail(error: ErrorDetail): void {
    this.responses.push(error)
  }

  /** The error, or undefined if there is no response yet. Throws if the write succeeded or got two responses. */
  get failure(): ErrorDetail | undefined {
    assert.ok(this.responses.length <= 1, 'answered more than once')
    const [answer] = this.responses
    if (answer === undefined) return undefined
    assert.ok('code' in answer, 'it succeeded')
    return answer
  }

  get succeeded(): boolean {
    assert.ok(this.responses.length <= 1, 'answered more than once')
    return this.responses.length === 1 && 'revision' in this.responses[0]!
  }
}

/** A read and its outcome. */
export class RecordedRead implements PendingRead {
  readonly body: ReadRequest
  readonly responses: (string | undefined | ErrorDetail)[] = []

  /** @param error the error to throw when the state is read */
  constructor(key: string, error?: Error, consistency: ReadRequest['consistency'] = 'linearizable') {
    const get = (): Uint8Array => {
      if (error !== undefined) throw error
      return Buffer.from(key)
    }
    this.body = { consistency, revision: 0, keys: Object.defineProperty<Uint8Array[]>([], 0, { get }) }
  }

  succeed({ entries }: ReadResponse): void {
    const [entry] = entries as readonly (KeyEntry | undefined)[]
    this.responses.push(entry === undefined ? undefined : Buffer.from(entry.value).toString())
  }

  fail(error: ErrorDetail): void {
    this.responses.push(error)
  }

  /** The error code, if the read failed. */
  get code(): string | undefined {
    const [answer] = this.responses
    return typeof answer === 'object' ? answer.code : undefined
  }
}

/** A driver whose log, state, network and clock are controlled by the test. */
export class DriverFixture {
  readonly clock = new ManualClock()
  readonly log = new GatedLog()
  /** The diagnostic lines logged so far. */
  readonly lines: Record<string, unknown>[] = []
  readonly logger = pino(
    { base: null, timestamp: false },
    { write: (line) => void this.lines.push(JSON.parse(line) as Record<string, unknown>) },
  )
  cpuMs = 0
  readonly events = new ReplicaEvents()
  readonly slowLog = new SlowLog(this.logger, this.clock, 20)
  readonly diagnosis: Diagnosis
  /** True while all peers are connected. */
  isConnected = true
  /** The revisions that were temporarily protected from compaction. */
  readonly heldRevisions: number[] = []
  readonly #sent: Message[] = []
  readonly statuses: RoleStatus[] = []
  readonly failures: StopError[] = []
  readonly #raft: RaftNode
  readonly fastWrites: FastWrites
  readonly driver: Driver
  readonly machine: StateMachine
  /** The revision to which a leader compacts its history, set by the test. */
  compactTo: number | undefined
  /** The driver's view of disk space, and what peers have reported. */
  readonly guard = new TestGuard()

  private constructor(
    voters: readonly NodeId[],
    machine: StateMachine,
    store: MemoryStateStore,
    settings: object,
  ) {
    this.machine = machine
    const state = { machine }
    this.fastWrites = new FastWrites({
      events: this.events,
      ...{ id: 'n1', state, records: [], clock: this.clock, overdueMs: 1000 },
      allowed: () => true,
    })
    this.#raft = new RaftNode(
      {
        id: 'n1',
        initialConfiguration: configurationOf(voters),
        electionTicks: 10,
        heartbeatTicks: 2,
        leaseMs: 90,
        maxAppendBytes: 1024,
        maxInFlightBytes: 1024 * 1024,
        maxInFlightEntries: 1000,
        maxTailBytes: 1024 * 1024,
        maxApplyBytes: 1024,
        seed: 1,
        seal: sealEntries,
        configurationCodec,
        heldWrites: this.fastWrites,
      },
      {
        hardState: { currentTerm: 0, votedFor: undefined },
        log: {
          boundary: { index: 0, term: 0, checksum: 0 },
          termStarts: [],
          tail: [],
          tailPrevious: { index: 0, term: 0, checksum: 0 },
          configurations: [],
        },
        applied: 0,
      },
    )
    const { events, slowLog: log } = this
    this.diagnosis = new Diagnosis({ id: 'n1', core: this.#raft, events, log, cpuMs: () => this.cpuMs })
    this.fastWrites.reconfigured(this.#raft.view().configurations)
    const limits = { checkpointIntervalMs: 1000, checkpointBytes: 1024 * 1024 }
    const scheduler = new Scheduler(this.clock)
    const { driver } = wireDriver(
      {
        raft: this.#raft,
        log: this.log,
        logRepair: { guard: (read) => read() },
        state,
        scheduler,
        randomBytes: (count) => new Uint8Array(count),
        servingGuard: { refusal: undefined },
        fastWrites: this.fastWrites,
        checkpointer: new Checkpointer({ machine }, store, scheduler, limits),
        transport: {
          start: async () => {},
          send: (messages) => void this.#sent.push(...messages),
          setPeers: () => {},
          reconnect: () => {},
          probe: async () => undefined,
          sendSnapshot: () => ({ done: Promise.resolve(false), cancel: () => {} }),
          close: async () => {},
        },
        clock: this.clock,
        logWrites: new Stopwatch(this.clock),
        events,
        lifecycle: new LifecycleNotes(),
        clocks: NO_CLOCKS,
        leaderLookup: (id) => `${id}:7001`,
        snapshotSender: {
          send: async () => undefined,
          cancel: () => {},
          heldIndex: Infinity,
        },
        installState: async () => {},
        compaction: {
          isPressed: false,
          isWaiting: false,
          due: () => this.compactTo,
          hold: (revision) => void this.heldRevisions.push(revision),
        },
        peers: { view: () => [], isConnected: () => this.isConnected },
        levels: {
          common: NEWEST_LEVEL,
          own: NEWEST_LEVEL,
          allows: (level) => machine.featureLevel >= level,
          holdersBelow: () => [],
        },
        spaceGuard: this.guard,
        digests: { add() {} },
      },
      { ...SETTINGS, ...settings },
    )
    this.driver = driver
    events.status.subscribe((status) => void this.statuses.push(status))
    events.failed.subscribe((error) => void this.failures.push(error))
    this.driver.start()
  }

  /** Creates a driver for n1, by default in a single-node cluster. */
  static async create(
    voters: readonly NodeId[] = ['n1'],
    settings: Partial<DriverConfig> = {},
  ): Promise<DriverFixture> {
    const store = new MemoryStateStore()
    await store.open()
    const driven = new DriverFixture(voters, await KvStateMachine.restore(store), store, settings)
    await driven.log.open({ tailBytes: 0, anchorIndex: 0 })
    return driven
  }

  /** Like `create`, but waits until the node is leader and has applied its first entries. */
  static async leading(voters?: readonly NodeId[], settings?: Partial<DriverConfig>): Promise<DriverFixture> {
    const driven = await DriverFixture.create(voters, settings)
    for (let i = 0; i < 40 && driven.#raft.view().lastApplied < FOUNDED_INDEX; i++) {
      await driven.clock.advance(TICK_MS)
      await driven.agree()
    }
    assert.equal(driven.driver.status.role, 'leader')
    assert.equal(driven.#raft.view().lastApplied, FOUNDED_INDEX)
    driven.takeSent()
    return driven
  }

  /** Returns the messages that n1 has sent since the last call. */
  takeSent(): Message[] {
    return this.#sent.splice(0)
  }

  async receive(...messages: Message[]): Promise<void> {
    this.driver.receive(messages)
    await this.clock.settle()
  }

  /** Makes another node the leader in a later term. */
  async depose(): Promise<void> {
    const term = this.driver.status.term + 1
    await this.receive({ type: 'heartbeat', from: 'n2', to: 'n1', term, leaderCommit: 0, readContext: 0 })
  }

  /** Has n2 grant and accept everything that n1 sends. */
  async agree(first = this.takeSent()): Promise<void> {
    for (let sent = first; sent.length > 0; sent = this.takeSent()) {
      for (const message of sent) {
        const { to, term, type } = message
        const reply = { from: 'n2', to: 'n1', term }
        if (to !== 'n2') continue
        if (type === 'preVote' || type === 'vote') {
          await this.receive({ ...reply, type: `${type}Reply`, granted: true })
        } else if (type === 'append') {
          const matchIndex = message.prevLogIndex + message.entries.length
          const agreed = { success: true, matchIndex, conflictIndex: 0, conflictTerm: 0 }
          await this.receive({ ...reply, type: 'appendReply', ...agreed })
        }
      }
    }
  }
}
