// The manual's code that is not part of an example.
import assert from 'node:assert/strict'
import { run } from '../../test/support/programs.ts'
import { PYTHON } from './examples.ts'
import { blocksUnder } from './manual.ts'
import { Program } from './program.ts'
import type { SecureCluster } from './secure-cluster.ts'
import { FAILOVER_MS } from './sharing.ts'

/** Each command must print the lines that the manual shows, apart from indentation. */
export async function runGrpcurl({ env }: SecureCluster): Promise<void> {
  const setup = blocksUnder('grpcurl').join('')
  for (const step of blocksUnder('grpcurl', 'console').join('').split(/^\$ /m).slice(1)) {
    const [command, ...shown] = step.trim().split('\n')
    const output = await run('bash', ['-uc', `${setup}${command} 2>&1 || true`], { env })
    for (const line of shown.filter((each) => each !== '…'))
      assert.ok(output.includes(line.trim()), `${command} did not print ${line.trim()}:\n${output}`)
  }
}

/** Every node is paused and killed in turn, because there is no telling which one serves the watch. */
export async function resumeWatch(cluster: SecureCluster, signal: AbortSignal): Promise<void> {
  const key = 'examples/config/node'
  await cluster.client.put(key, 'none')
  const command = ['.venv/bin/python', '-c', ...blocksUnder('Watches', 'python')]
  const watcher = new Program(command, PYTHON.dir, cluster.env, signal)
  await watcher.line(0)
  for (const [index, id] of cluster.ids.entries()) {
    using _pause = cluster.pause(id)
    await cluster.client.put(key, id)
    const writtenAt = performance.now()
    await watcher.line(1 + index)
    assert.ok(performance.now() - writtenAt < FAILOVER_MS, `the watch stayed at ${id}, which was paused`)
  }
  for (const id of cluster.ids) await Promise.all([cluster.kill(id), cluster.client.put(key, id)])
  await cluster.client.delete(key)
  const values = ['none', ...cluster.ids, ...cluster.ids]
  const expected = [...values.map((value) => `b'${key}' b'${value}'`), `b'${key}' deleted`]
  await watcher.line(expected.length - 1)
  assert.deepEqual(watcher.lines, expected)
}
