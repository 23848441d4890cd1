import assert from 'node:assert/strict'
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { BalsaClient } from '../../../src/index.ts'
import { clusterFile } from '../../cli/support/local-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const CLI = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))

/** Runs `balsa cluster start` until there is a leader. */
async function started(dir: string, ...args: string[]): Promise<ChildProcess> {
  const child = spawn(process.execPath, [CLI, 'cluster', 'start', '--dir', dir, ...args])
  let text = ''
  for await (const chunk of child.stdout) if (/is ready/.test((text += String(chunk)))) break
  assert.match(text, /is ready/)
  return child
}

async function stopped(child: ChildProcess): Promise<void> {
  const ended = once(child, 'exit')
  child.kill('SIGINT')
  assert.deepEqual(await ended, [0, null])
}

describe('a local cluster', () => {
  it('replaces all its founders while running, and restarts with the new nodes', async () => {
    const dir = temporaryDirectory()
    const change = (...args: string[]) =>
      promisify(execFile)(process.execPath, [CLI, 'cluster', ...args, '--dir', dir])
    const client = (): BalsaClient =>
      new BalsaClient({ endpoints: clusterFile(dir).map(({ clientAddress }) => clientAddress) })
    let running = await started(dir, '--base-port', '0')
    try {
      const founding = client()
      await founding.put('a', '1')
      for (const id of ['n1', 'n2', 'n3']) {
        assert.match((await change('add')).stdout, /is now a voter/)
        assert.match((await change('remove', id)).stdout, /The cluster has 3 nodes/)
      }
      await founding.put('a', '2')
      await founding.close()
      await stopped(running)

      running = await started(dir)
      const later = client()
      assert.equal((await later.get('a'))?.text(), '2')
      assert.deepEqual(
        (await later.members()).map(({ id, voter }) => [id, voter]),
        ['n4', 'n5', 'n6'].map((id) => [id, true]),
      )
      await later.close()
    } finally {
      if (running.exitCode === null) await stopped(running)
    }
  })
})
