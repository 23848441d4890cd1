import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DurationHistogram } from '../../src/common/clock.ts'
import { RequestMeter } from '../../src/requests/request-meter.ts'
import { ActivityRecorder } from '../../src/telemetry/activity.ts'
import { invalid } from '../../src/wire/errors/error-detail.ts'
import { ManualClock } from '../support/manual-clock.ts'

function recording() {
  const clock = new ManualClock()
  const meter = new RequestMeter()
  const syncs = new DurationHistogram()
  const usage = { cpuMs: () => clock.now() / 4, residentBytes: () => 1000 }
  const recorder = new ActivityRecorder(meter, syncs, clock, usage)
  const after = (seconds: number) => {
    for (let i = 0; i < seconds; i++) clock.pass(1000)
    return recorder.recent(0)[0]!
  }
  return { clock, meter, syncs, recorder, usage, after }
}

describe("a node's activity", () => {
  it('has the CPU and memory use of its process, and keeps the last size if that cannot be read', () => {
    const { usage, after } = recording()
    const { millicores, memoryBytes } = after(1)
    assert.deepEqual([millicores, memoryBytes], [250, 1000])
    usage.residentBytes = () => assert.fail('EMFILE')
    assert.equal(after(1).memoryBytes, 1000)
  })

  it('has the per-second increase of the metric counters', () => {
    const { meter, after } = recording()
    for (const method of ['Get', 'Range', 'Put', 'Delete', 'Transaction'] as const) meter.count(method)
    meter.failed(invalid('no'))
    const { readsPerSecond, writesPerSecond, failuresPerSecond } = after(1)
    assert.deepEqual([readsPerSecond, writesPerSecond, failuresPerSecond], [2, 3, 1])
    assert.equal(after(1).writesPerSecond, 0)
  })

  it('has histogram quantiles over ten seconds', () => {
    const { meter, syncs, after } = recording()
    for (let i = 0; i < 100; i++) meter.durationsOf(i % 2 ? 'Put' : 'Get').add(i < 50 ? 2 : 70)
    syncs.add(60_000)
    const { requestP50Micros, requestP99Micros, syncP99Micros } = after(10)
    assert.deepEqual([requestP50Micros, requestP99Micros, syncP99Micros], [2500, 99_000, 10_000_000])
    assert.equal(after(1).requestP99Micros, 0)
  })

  it('is kept for five minutes, and recorded until the node stops', () => {
    const { clock, recorder, after } = recording()
    assert.deepEqual(recorder.recent(0), [])
    after(400)
    assert.equal(recorder.recent(Infinity).length, 300)
    assert.deepEqual(
      recorder.recent(2500).map(({ ageMs }) => ageMs),
      [2000, 1000, 0],
    )
    recorder.stop()
    assert.equal(clock.timerCount, 0)
  })
})
