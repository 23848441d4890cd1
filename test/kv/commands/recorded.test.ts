import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { it } from 'node:test'
import { requestBytes } from '../../../src/client/dispatch/calls.ts'
import { indexBudgetsFor } from '../../../src/config/memory.ts'
import { permissionsForWrite } from '../../../src/kv/access/permissions.ts'
import { OldLevel } from '../../../src/kv/old-levels.ts'
import { operationChecksum } from '../../../src/kv/operation-checksum.ts'
import { MemoryGauge } from '../../../src/replica/health/memory.ts'
import { Store } from '../../../src/replica/store.ts'
import { methodOfWrite } from '../../../src/requests/kv-methods.ts'
import { usesOfWrite } from '../../../src/telemetry/clients/key-uses.ts'
import { MIB } from '../../../src/common/units.ts'
import { encodeCommand } from '../../../src/wire/log/command.ts'
import { fastKeys, isPlainPut } from '../../../src/wire/exchange/fast-writes.ts'
import type { Command } from '../../../src/wire/types.ts'
import { bytes, Replica } from '../support.ts'
import { RandomOperations } from './random-operations.ts'

/** Recorded before commands had definitions. Nodes of different releases must agree on bytes, checksums and results. */
const DIGESTS = {
  bytes: '11c68b78c2933644',
  checksums: 'c90d5005d6f35e24',
  permissions: 'b42cabcaef793db5',
  estimates: 'ee65cedbbb6dc842',
  fastWrites: 'dfc27cc85838090f',
  hotKeys: 'd3be1c51dda73ade',
  admissions: 'a0e0bb5c0307b004',
  lowMemory: '7d62c7d8bcced2b8',
  weights: '4c731fd86b3d0d8c',
  results: '094ac782f4a57b02',
}

const OPERATIONS = 4000
const LIMITS = { maxKeyBytes: 16, maxValueBytes: 40, maxRequestBytes: 4096 }

function ignore(): void {}

/** The command's refusal, or what the guards are told about it. */
function admissionOf(command: Command): object {
  let admission = {}
  const store = new Store(
    {
      hold: ignore,
      read: ignore,
      readApplied: ignore,
      write({ data, takesSpace, changesPermissions }) {
        admission = { data, takesSpace, changesPermissions }
      },
    },
    LIMITS,
  )
  store.write(command, { succeed: ignore, fail: (error) => (admission = error) })
  return admission
}

function lowMemoryGauge({ machine }: Replica): MemoryGauge {
  const { liveBytes } = indexBudgetsFor(256 * MIB)
  const indexUsage = { liveBytes, nominalBytes: liveBytes, totalBytes: liveBytes }
  const state = { machine: { keysFrom: machine.keysFrom.bind(machine), indexUsage } }
  const logger = { info: ignore, warn: ignore }
  const gauge = new MemoryGauge({ id: 'n1', state, peers: () => [], isVoter: () => true, logger }, 256 * MIB)
  gauge.check()
  return gauge
}

function digestOf(values: unknown): string {
  const text = JSON.stringify(values, (_, value: unknown) => (typeof value === 'bigint' ? `${value}` : value))
  return createHash('sha256').update(text).digest('hex').slice(0, 16)
}

it('seeded operations have the recorded bytes, checksums, permissions, refusals and results', async () => {
  const seen: Record<string, unknown[]> = {}
  const record = (aspect: string, ...values: unknown[]) => (seen[aspect] ??= []).push(...values)
  const replica = await Replica.create()
  replica.raise(OldLevel.Times)
  const session = replica.open()
  const gauge = lowMemoryGauge(replica)
  const operations = new RandomOperations('commands')
  const overQuota = new Set<string>()
  for (let sequence = 1; sequence <= OPERATIONS; sequence++) {
    const operation = operations.next()
    const command = { session, sequence, firstUnacked: sequence, operation }
    const { path, request, response } = methodOfWrite(operation)
    const unary = request.encode(command)
    record('bytes', encodeCommand(command), path, unary, encodeCommand(request.decode(unary)))
    record('checksums', operationChecksum(operation))
    record(
      'permissions',
      permissionsForWrite(
        operation,
        (id) => [bytes(`of ${id}`)],
        (id) => [bytes(`others of ${id}`)],
      ),
    )
    record('estimates', requestBytes({ type: 'write', operation, fast: false, complete: ignore }))
    record('fastWrites', fastKeys(operation), isPlainPut(operation))
    const uses = usesOfWrite(operation, sequence % 2 === 0)
    record(
      'hotKeys',
      Array.from({ length: uses.length }, (_, i) => uses.at(i)),
    )
    const admission = admissionOf(command)
    record('admissions', admission)
    if ('code' in admission) continue
    record('lowMemory', gauge.refusal(operation) !== undefined)
    record('weights', replica.machine.weightOf(operation))
    const result = replica.run(operation, session, sequence, sequence)
    record('results', 'code' in result ? result : response.encode(result), replica.machine.stateHash())
    if ('code' in result && result.reason === 'QUOTA_EXCEEDED') overQuota.add(operation.type)
  }
  assert.deepEqual([...overQuota].sort(), ['cas', 'increment', 'put', 'putMany', 'transaction'])
  assert.equal(new Set(seen.lowMemory).size, 2)
  const digests = Object.entries(seen).map(([aspect, values]) => [aspect, digestOf(values)])
  assert.deepEqual(Object.fromEntries(digests), DIGESTS)
})
