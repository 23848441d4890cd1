import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const MAIN = join(import.meta.dirname, '../../dist/cli/main.js')

/** Sends SIGUSR1 to a node, writes to it and stops it. Resolves to what it printed on standard error. */
async function signalNode(nodeOptions: string): Promise<string> {
  const flags = ['--data', temporaryDirectory(), '--listen', '127.0.0.1:0', '--peer-listen', '127.0.0.1:0']
  const node = spawn(process.execPath, [MAIN, 'serve', ...flags], {
    env: { ...process.env, NODE_OPTIONS: nodeOptions },
    timeout: 60_000,
  })
  const [exited, errors] = [once(node, 'exit'), node.stderr.toArray()]
  let log = ''
  node.stdout.on('data', (chunk) => (log += String(chunk)))
  try {
    const address = await until('the node', () => /"clientAddress":"([^"]+)".*the node is up/.exec(log)?.[1])
    node.kill('SIGUSR1')
    await using client = new BalsaClient({ endpoints: [address], timeoutMs: 30_000 })
    await client.put('still', 'running')
  } finally {
    node.kill()
  }
  assert.deepEqual(await exited, [0, null])
  return (await errors).join('')
}

describe('SIGUSR1', needs('posix'), () => {
  it('neither stops a node nor opens its debugger', async () => assert.equal(await signalNode(''), ''))

  it('opens the debugger if the operator has chosen a port for it', async () =>
    assert.match(await signalNode('--inspect-port=0'), /Debugger listening/))
})
