import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ClassicLevel } from 'classic-level'
import { BalsaClient, type Entry } from '../../src/index.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { ENTRY_KEYS } from '../../src/storage/log/log-records.ts'
import { decodeEntries } from '../../src/wire/log/entry.ts'
import { allFeatures, launchLiveNode, startLiveNode } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { INITIAL_KEYS } from './drivers.ts'
import type { Example } from './extract.ts'
import { commandFor, Program } from './program.ts'

/**
 * What happens while replica A works. Replica B starts once A has exited, except in a takeover.
 *
 * - `outage`, `pause`: the cluster is down, or A is suspended, for longer than its lease lasts.
 * - `shutdown`: A gets SIGTERM.
 * - `takeover`: a pause, during which B runs.
 * - `interruption`: a shutdown.
 *
 * In the last two, the work checks its signal, if it got one. In the others, it is past its last check, and finishes.
 */
export const FAULTS = ['none', 'outage', 'pause', 'shutdown', 'takeover', 'interruption'] as const
export type Fault = (typeof FAULTS)[number]

/** Scenarios mostly wait for leases, so several run at the same time. More would starve each other on a busy machine. */
export const CONCURRENCY = 6

/** The TTL of the examples' locks and claims. */
const TTL_MS = 10_000

export interface Outcome {
  /** In order. Each is the replica's letter, and any text that it printed. */
  readonly effects: string[]
  /** How A and B ended. */
  readonly exits: string[]
  readonly keys: Entry[]
  /** The numbers of log entries that A and B wrote. Exact only without a fault. */
  readonly entries: number[]
}

export function faultsOf({ kind, runsTask }: Example): readonly Fault[] {
  if (!runsTask) return ['none']
  // `balsa` kills its command, so that has no choice between finishing and stopping.
  return kind === 'command' ? ['none', 'outage', 'pause', 'shutdown'] : FAULTS
}

/** Runs an example on two replicas, with the library of a built tree, against a new node of this one. */
export async function runScenario(example: Example, fault: Fault, tree: string): Promise<Outcome> {
  const command = await commandFor(example, tree)
  const [listen, peerListen] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  const settings = { listen, peerListen, data: temporaryDirectory(), heartbeatMs: '300', electionMs: '1000' }
  let node = await startLiveNode(settings)
  await using _node = { [Symbol.asyncDispose]: () => node.stop() }
  await allFeatures([node])
  await using client = new BalsaClient({ endpoints: [listen], timeoutMs: 20_000 })
  await client.putMany(INITIAL_KEYS)
  const lastIndex = () =>
    until("the node's status", async () => (await client.status()).nodes[0]?.lastIndex ?? undefined)

  const effects: string[] = []
  const start = (letter: string) => new Program(command, listen, (text) => effects.push(letter + text))
  const runB = async (): Promise<string> => {
    using b = start('B')
    b.finishWork()
    return await b.exit()
  }
  const before = await lastIndex()
  using a = start('A')
  let exitOfB: string | undefined
  if (fault !== 'none') await a.working()
  if (fault === 'shutdown' || fault === 'interruption') await a.shutDown()
  if (fault === 'outage') {
    await node.stop()
    await sleep(TTL_MS)
    node = await launchLiveNode(settings)
    await expireLocks(client)
  }
  if (fault === 'pause' || fault === 'takeover') {
    a.signal('SIGSTOP')
    await sleep(TTL_MS)
    await expireLocks(client)
    if (fault === 'takeover') exitOfB = await runB()
    a.signal('SIGCONT')
  }
  if (fault === 'none' || example.kind !== 'command')
    a.finishWork({ checksSignal: fault === 'takeover' || fault === 'interruption' })
  const exitOfA = await a.exit()
  const between = await lastIndex()
  exitOfB ??= await runB()
  const keys = await client.scan({ prefix: '' }).toArray()
  await client.close()
  await node.stop()
  const writes = (await writesIn(settings.data)).filter((index) => index > before)
  const byA = writes.filter((index) => index <= between).length
  return { effects, exits: [exitOfA, exitOfB], keys, entries: [byA, writes.length - byA] }
}

/** The indexes of the clients' writes in a stopped node's log. The number of other entries depends on timing. */
async function writesIn(data: string): Promise<number[]> {
  const log = new ClassicLevel<Uint8Array, Uint8Array>(join(data, 'log'), {
    keyEncoding: 'view',
    valueEncoding: 'view',
  })
  const records = await log.values(ENTRY_KEYS).all()
  await log.close()
  return records
    .flatMap((record) => decodeEntries(record, undefined))
    .filter(({ kind }) => kind === EntryKind.Command)
    .map(({ index }) => index)
}

/** Otherwise, the outcome would depend on whether the node or the replica acts first. */
async function expireLocks(client: BalsaClient): Promise<void> {
  for (const { id, ttlMs } of await client.leases()) if (ttlMs <= TTL_MS) await client.revokeLease(id)
}
