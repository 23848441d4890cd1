import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseMachineCpu, parseUsage, usageOf } from '../../bench/processes.ts'
import { needs, program } from '../support/needs.ts'

describe('process resource usage', () => {
  const numbers = Array.from({ length: 40 }, (_, i) => `${i + 3}`)

  it('is parsed from the fields after the process name, whatever the name contains', () => {
    // Fields 14 and 15 are user and system time. The first field after the name is field 3.
    const stat = `12 (a) R (b) ${numbers.join(' ')}`
    assert.deepEqual(parseUsage(stat, 'VmPeak:\t 9 kB\nVmRSS:\t  2048 kB\nRssFile:\t 1024 kB\n', 100), {
      cpuMs: 290,
      rssBytes: 2_097_152,
      fileBytes: 1_048_576,
    })
  })

  it('is rejected if the fields are missing', () => {
    assert.throws(() => parseUsage(`12 (a) ${numbers.join(' ')}`, '', 100), /proc/)
    assert.throws(() => parseUsage('12 (a) R', 'VmRSS: 1 kB\n', 100), /proc/)
  })

  it('is read for the whole machine, excluding idle time', () => {
    const stat = 'cpu  100 20 30 5000 600 7 8 9 50 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n'
    assert.equal(parseMachineCpu(stat, 100), 1740)
  })

  it('is unknown for a nonexistent process', () => {
    assert.equal(usageOf(2 ** 30), undefined)
  })

  it('increases for the current process', needs('linux', program('getconf')), () => {
    const before = usageOf(process.pid)!
    assert.ok(before.rssBytes > 1e6)
    while (usageOf(process.pid)!.cpuMs === before.cpuMs) Math.hypot(1, 2)
    assert.ok(usageOf(process.pid)!.cpuMs > before.cpuMs)
  })
})
