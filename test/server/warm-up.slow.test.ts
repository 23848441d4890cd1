import assert from 'node:assert/strict'
import { mkdir, readdir, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { startNode } from '../../src/server/node.ts'
import { CHECK_MS, type WarmUpDeps, warmUpWhenQuiet } from '../../src/server/warm-up.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

/** A node in its own process, as seen by the warm-up. */
class Host implements WarmUpDeps {
  readonly clock = new ManualClock()
  readonly messages: string[] = []
  readonly logger = pino(
    { level: 'debug' },
    { write: (line) => void this.messages.push((JSON.parse(line) as { msg: string }).msg) },
  )
  readonly flags: string[] = []
  readonly tempDir = temporaryDirectory()
  starts = 0
  requests = 0
  readonly work = (): number => this.requests
  readonly setV8Flag = (flag: string): void => void this.flags.push(flag)
  start: WarmUpDeps['start'] = (config, options) => {
    this.starts++
    return startNode(config, options)
  }
}

const hasFlags = [24, 26].includes(parseInt(process.versions.node))

describe('the warm-up', () => {
  it('waits for a quiet interval, runs once, and cleans up, even after killed processes', async () => {
    const host = new Host()
    const { tempDir } = host
    for (const name of ['balsa-warm-up-killed', 'balsa-warm-up-running', 'other'])
      await mkdir(join(tempDir, name, 'n1'), { recursive: true })
    for (const name of ['balsa-warm-up-killed', 'other']) await utimes(join(tempDir, name), 0, 0)
    const stop = warmUpWhenQuiet({ ...host, rounds: 8 })
    host.requests += 100_000
    await host.clock.advance(CHECK_MS)
    assert.deepEqual([host.starts, host.flags], [0, []])
    await host.clock.advance(CHECK_MS)
    await until('it to end', () => host.messages.length > 0)
    await host.clock.advance(CHECK_MS)
    assert.deepEqual([host.messages, host.starts], [['warmed up'], 2])
    assert.deepEqual((await readdir(tempDir)).sort(), ['balsa-warm-up-running', 'other'])

    assert.equal(host.flags.includes('--invocation-count-for-maglev=30'), hasFlags)
    assert.equal(host.flags.includes('--invocation-count-for-maglev=400'), false)
    host.requests += 100_000
    await host.clock.advance(CHECK_MS)
    assert.equal(
      host.flags.includes('--invocation-count-for-maglev=400'),
      hasFlags,
      'load ends the quiet flags',
    )
    await stop()
  })

  for (const reason of ['gets busy', 'stops'] as const) {
    it(`ends early if the node ${reason}`, async () => {
      const host = new Host()
      const stop = warmUpWhenQuiet({ ...host, rounds: Infinity })
      await host.clock.advance(CHECK_MS)
      await until('it to begin', () => host.starts > 0)
      if (reason === 'gets busy') {
        host.requests += 100_000
        await until('it to end', () => host.messages.length > 0)
      }
      await stop()
      assert.deepEqual(await readdir(host.tempDir), [])
    })
  }

  it('only logs the reason if it fails', async () => {
    const host = new Host()
    host.start = () => Promise.reject(new Error('no space'))
    const stop = warmUpWhenQuiet(host)
    await host.clock.advance(CHECK_MS)
    await stop()
    assert.match(host.messages.join(), /warm-up failed/)
  })
})
