import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { partBytes } from '../../src/backup/archive/stores/s3-store.ts'
import { SEGMENT_BYTES } from '../../src/backup/archive/writer/archiver.ts'
import { type NodeConfig, resolveConfig } from '../../src/config/config.ts'
import {
  bufferBytes,
  type BufferName,
  type BufferRow,
  BUFFERS,
  MEMORY_ROLES,
  type MemoryRole,
} from '../../src/config/memory-buffers.ts'
import { indexBudgetsFor, lendableBytes } from '../../src/config/memory.ts'
import { MAX_BYTES as MAX_FAST_WRITE_BYTES } from '../../src/replica/writes/nilext/held-writes.ts'
import { MAX_HELD_FACTOR, READER_ALLOWANCE_BYTES } from '../../src/rpc/backlog.ts'
import { CONNECTION_LIMITS } from '../../src/rpc/http2/limits.ts'
import { MAX_QUEUE_BYTES } from '../../src/transport/snapshots.ts'
import { MIB } from '../../src/common/units.ts'

type FixedBuffer = {
  [Name in BufferName]: (typeof BUFFERS)[Name]['divisor'] extends 'fixed' ? Name : never
}[BufferName]

const ROWS = Object.entries(BUFFERS) as [BufferName, BufferRow][]
const LIMITS_MIB = [256, 512, 1024, 2048, 4096]
const PAGE = new URL('../../src/config/README.md', import.meta.url)

function configOf(limitMiB: number, flags: Record<string, string> = {}): NodeConfig {
  return resolveConfig({ flags: { id: 'n1', memory: `${limitMiB}MiB`, ...flags }, env: {} }).config
}

/** Only buffers. With Node.js, connections and the overdrafts, the sum can exceed the limit, as the manual says. */
function worstCase(role: MemoryRole, config: NodeConfig): number {
  let bytes = 0
  for (const [name, { copies }] of ROWS)
    if (typeof copies === 'object') bytes += copies[role] * bufferBytes(name, config)
  return bytes
}

describe("a node's buffers", () => {
  for (const role of MEMORY_ROLES)
    it(`fit in the limit beside a full index, if all those of a ${role} are full`, () => {
      for (let limitMiB = 256; limitMiB <= 4096; limitMiB += 64) {
        const config = configOf(limitMiB)
        const bytes = worstCase(role, config) + indexBudgetsFor(config.memory).totalBytes
        assert.ok(bytes <= config.memory, `${bytes / MIB} of ${limitMiB} MiB`)
      }
    })

  it('fit the largest request on the smallest node', () => {
    const config = configOf(192, { maxRequestBytes: '13MiB' })
    for (const [name, { minimum }] of ROWS)
      if (minimum === 'one part') assert.equal(bufferBytes(name, config), partBytes(0))
      else if (minimum !== 'none') assert.ok(bufferBytes(name, config) >= 13 * MIB, name)
  })

  it('have the sizes in the table, where a holder does not read it', () => {
    for (const limitMiB of LIMITS_MIB) {
      const config = configOf(limitMiB)
      const sizes: Record<FixedBuffer | 'unreadResponses' | 'watchEvents', number> = {
        fastWrites: MAX_FAST_WRITE_BYTES,
        snapshotChunks: MAX_QUEUE_BYTES,
        readerAllowance: READER_ALLOWANCE_BYTES,
        pausedStreams: CONNECTION_LIMITS.heldBytes,
        archiveSegment: SEGMENT_BYTES,
        unreadResponses: MAX_HELD_FACTOR * config.responseBytes,
        watchEvents: config.responseBytes,
      }
      for (const [name, bytes] of Object.entries(sizes))
        assert.equal(bufferBytes(name as BufferName, config), bytes, name)
    }
  })
})

// UPDATE_GOLDEN=1 npm test -- test/config/memory-buffers writes the tables; `npm run fix` aligns them.
describe('the manual', () => {
  const size = (bytes: number): string => `${(bytes / MIB).toLocaleString('en-US')} MiB`

  function assertTable(firstHeading: string, rows: readonly string[][]): void {
    const page = readFileSync(PAGE, 'utf8')
    const table = page.split('\n\n').find((block) => block.startsWith(`| ${firstHeading} `))!
    const [head, rule, ...shown] = table.split('\n')
    const lines = rows.map((row) => `| ${row.join(' | ')} |`)
    const unaligned = (line: string): string => line.replace(/ +/g, ' ')
    if (process.env['UPDATE_GOLDEN'] === '1')
      writeFileSync(PAGE, page.replace(table, [head, rule, ...lines].join('\n')))
    else assert.deepEqual(shown.map(unaligned), lines.map(unaligned))
  }

  it('lists every buffer', () => {
    const config = configOf(256)
    const spareBytes = lendableBytes(config.memory, 0)
    const rows = ROWS.map(([name, { copies, divisor, holds, maxBytes, minimum, part, whenFull }]) => [
      // The rows link to pages of the manual.
      holds.replace('](', '](../../docs/'),
      divisor === 'fixed' ? divisor : `1/${divisor}`,
      minimum === 'none' ? '' : minimum,
      maxBytes === Infinity ? '' : size(maxBytes),
      size(Math.min(bufferBytes(name, config), copies === 'borrowed' ? spareBytes : Infinity)),
      part,
      whenFull,
    ])
    assertTable('Buffer', rows)
  })

  it('lists the worst case of each role', () => {
    const rows = LIMITS_MIB.map((limitMiB) => [
      size(limitMiB * MIB),
      ...MEMORY_ROLES.map((role) => size(worstCase(role, configOf(limitMiB)))),
    ])
    assertTable('Memory limit', rows)
  })
})
