import { spawn } from 'node:child_process'
import { createRequire } from 'node:module'
import { it } from 'node:test'
import type * as Testing from '../../src/testing/index.ts'
import { needs } from '../support/needs.ts'

it('stops a test cluster while a child process has its files open', needs('windows'), async (t) => {
  const { startTestCluster } = createRequire(import.meta.url)(
    '../../dist/testing/index.cjs',
  ) as typeof Testing
  const cluster = await startTestCluster()
  const child = spawn(process.execPath, ['-e', 'process.stdin.resume()'])
  t.after(() => child.kill())
  await cluster[Symbol.asyncDispose]()
})
