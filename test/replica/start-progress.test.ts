import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { startProgress } from '../../src/replica/loading.ts'
import { ManualClock } from '../support/manual-clock.ts'

describe('startup progress', () => {
  it('is silent for the first second, then logs changes once per second', async () => {
    const lines: string[] = []
    const clock = new ManualClock()
    const stream = { write: (line: string) => void lines.push((JSON.parse(line) as { msg: string }).msg) }
    const progress = startProgress(clock, pino({}, stream))
    for (let step = 0; step <= 40; step++) {
      progress('reading the log', step, 40)
      await clock.advance(100)
    }
    progress('applying the log', 1, 4)
    await clock.advance(5000)
    progress('applying the log', 1, 4)
    progress('applying the log', 0, 0)
    assert.deepEqual(lines, [
      'starting, reading the log: 25%',
      'starting, reading the log: 50%',
      'starting, reading the log: 75%',
      'starting, reading the log: 100%',
      'starting, applying the log: 25%',
    ])
  })
})
