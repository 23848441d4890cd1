import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { BalsaClient } from '../../src/client/client.ts'
import { handleSignalsAsPid1 } from '../../src/cli/signals.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { until } from '../support/until.ts'

const MAIN = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

/** With these options, unshare runs a program as PID 1, as Docker does. */
const AS_PID_1 = ['--user', '--map-root-user', '--pid', '--fork', '--kill-child']
const NAMESPACE = {
  what: 'unshare, and permission to create a PID namespace',
  isMet: spawnSync('unshare', [...AS_PID_1, 'true']).status === 0,
}

describe('PID 1 in a container', () => {
  it('exits on a signal unless the command also handles it', () => {
    const signals = new EventEmitter()
    const codes: number[] = []
    handleSignalsAsPid1(signals, (code) => codes.push(code))
    const own = (): void => {}
    signals.on('SIGTERM', own).emit('SIGTERM')
    assert.deepEqual(codes, [])
    signals.off('SIGTERM', own).emit('SIGTERM')
    signals.emit('SIGINT')
    // The kernel ignores this one, and so does a node whose certificates were renewed.
    signals.emit('SIGHUP')
    assert.deepEqual(codes, [143, 130])
  })

  it('can be stopped while it watches', needs(NAMESPACE), async () => {
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
      const program = [process.execPath, MAIN, 'watch', '--endpoints', node.clientAddress]
      const outer = spawn('unshare', [...AS_PID_1, ...program], { stdio: ['ignore', 'pipe', 'inherit'] })
      const ended = once(outer, 'close') as Promise<[number | null]>
      // It prints a change only after the watch has started.
      let hasPrinted = false
      outer.stdout.once('data', () => (hasPrinted = true))
      await until('the watch to print a change', () => client.put('a', 'b').then(() => hasPrinted))
      const [first] = readFileSync(`/proc/${outer.pid}/task/${outer.pid}/children`, 'utf8').split(' ')
      process.kill(Number(first), signal)
      assert.deepEqual(await ended, [signal === 'SIGTERM' ? 143 : 130, null])
    }
  })
})
