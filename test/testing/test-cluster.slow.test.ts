import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { afterEach, describe, it } from 'node:test'
import { startTestCluster, type TestClusterOptions } from '../../src/testing/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

describe('a test cluster', () => {
  const temporary = (process.env['TMPDIR'] = temporaryDirectory())
  afterEach(() => assert.deepEqual(readdirSync(temporary), [], 'no data is left'))

  it('keeps its data and its addresses while nodes are killed and restarted', async () => {
    await using cluster = await startTestCluster({ nodes: 3, settings: { maxValueBytes: '1KiB' } })
    const client = cluster.client({ timeoutMs: 30_000 })
    await client.put('city', 'London')
    await assert.rejects(client.put('city', 'x'.repeat(2000)), { code: 'INVALID_ARGUMENT' })

    const first = await cluster.leader()
    await first.kill()
    const second = await cluster.leader()
    assert.notEqual(second, first)
    await client.put('city', 'Paris')

    await second.kill()
    await assert.rejects(cluster.leader(), { code: 'UNAVAILABLE', message: /1 of 3 nodes/ })

    await Promise.all(cluster.nodes.map((node) => node.restart()))
    const returning = cluster.client({ endpoints: [first.endpoint], timeoutMs: 30_000 })
    assert.equal((await returning.get('city'))?.text(), 'Paris')

    await cluster.stop()
    await assert.rejects(client.get('city'), { code: 'ABORTED' })
    await assert.rejects(first.restart(), { code: 'ABORTED' })
  })

  it('warns about settings that have no effect, and still starts', async (t) => {
    const { mock } = t.mock.method(process, 'emitWarning', () => {})
    const settings = { voters: 5, removeAfterMs: 60_000, drainMs: 600_000, stopWaitMs: 600_000 }
    await using cluster = await startTestCluster({ settings })
    assert.equal((await cluster.leader()).id, 'n1')
    const warnings = mock.calls.map((call) => String(call.arguments[0])).join('\n')
    for (const name of Object.keys(settings)) assert.match(warnings, new RegExp(`${name} has no effect`))
  })

  it('rejects invalid options', async () => {
    for (const [options, message] of [
      [3, /must be an object/],
      [{ node: 3 }, /unknown option node/],
      [{ nodes: 0 }, /from 1 to 7, not 0/],
      [{ nodes: '3' }, /not '3'/],
      [{ settings: null }, /settings must be an object/],
      [{ settings: { listen: '127.0.0.1:0' } }, /remove the setting listen/],
      [{ settings: { joinAs: 'learner' } }, /needs --join/],
    ] as const)
      await assert.rejects(startTestCluster(options as TestClusterOptions), {
        code: 'INVALID_ARGUMENT',
        message,
      })
  })
})
