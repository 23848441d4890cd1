import assert from 'node:assert/strict'
import { it } from 'node:test'
import { type NodeConfig, resolveConfig } from '../../../src/config/config.ts'
import type { SettingKey } from '../../../src/config/settings.ts'

const MIB = 1024 * 1024

it('adjusts a default to fit the one setting that was given', () => {
  const alone: [SettingKey, string, Partial<NodeConfig>][] = [
    ['maxRequestBytes', '1028KiB', { maxKeyBytes: 4096, maxValueBytes: MIB, maxWaitingBytes: 64 * MIB }],
    ['maxRequestBytes', '1539KiB', { maxKeyBytes: 4096, maxValueBytes: 1535 * 1024 }],
    ['maxRequestBytes', '1KiB', { maxKeyBytes: 512, maxValueBytes: 512 }],
    ['maxValueBytes', '8MiB', { maxKeyBytes: 65_536, maxRequestBytes: 8 * MIB + 65_536 }],
    ['maxValueBytes', '12MiB', { maxKeyBytes: 65_536, maxRequestBytes: 12 * MIB + 65_536 }],
    ['maxKeyBytes', '1MiB', { maxValueBytes: 1.5 * MIB, maxRequestBytes: 4 * MIB }],
    ['maxWaitingBytes', '1MiB', { maxRequestBytes: MIB, maxValueBytes: MIB - 4096 }],
    ['maxUnwrittenBytes', '1MiB', { checkpointBytes: MIB }],
    ['checkpointBytes', '1GiB', { maxUnwrittenBytes: 1024 * MIB }],
    ['heartbeatMs', '400', { electionMs: 1200 }],
    ['electionMs', '200', { heartbeatMs: 66 }],
  ]
  for (const [key, value, others] of alone) {
    const { config } = resolveConfig({ flags: { [key]: value } })
    for (const [name, wanted] of Object.entries(others))
      assert.equal(config[name as keyof NodeConfig], wanted, `${name} with ${key} ${value}`)
  }
})

it('rejects two conflicting settings', () => {
  const cases: [Partial<Record<SettingKey, string>>, RegExp][] = [
    [
      { heartbeatMs: '400', electionMs: '1000' },
      /--election-ms 1000 is less than three heartbeats of 400 ms.*at least --election-ms 1200/,
    ],
    [
      { maxValueBytes: '4MiB', maxKeyBytes: '4KiB', maxRequestBytes: '4MiB' },
      /--max-request-bytes .*at least 4198400/,
    ],
    [{ maxWaitingBytes: '1MiB', maxRequestBytes: '2MiB' }, /--max-waiting-bytes .*one request/],
    [{ maxUnwrittenBytes: '1MiB', checkpointBytes: '2MiB' }, /--max-unwritten-bytes .*--checkpoint-bytes/],
  ]
  for (const [flags, message] of cases) assert.throws(() => resolveConfig({ flags }), message)
})
