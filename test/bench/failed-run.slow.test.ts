import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { requireNone } from '../../bench/failed-run.ts'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const ROOT = join(import.meta.dirname, '..', '..')

/** Runs a program that starts a node, ends it, and prints its figures. */
function run(program: string, end: 'signal' | 'stop') {
  const dir = temporaryDirectory()
  const file = join(dir, 'main.mjs')
  writeFileSync(
    file,
    `process.argv[1] = ${JSON.stringify(join(ROOT, program))}
    const { NodeProcess } = await import(${JSON.stringify(join(ROOT, 'bench/clusters/node.ts'))})
    const node = new NodeProcess(${JSON.stringify(dir)}, 1, 0)
    node.start(['sleep', '60'])
    node.${end}('SIGKILL')
    process.once('beforeExit', () => console.log('figures'))`,
  )
  return spawnSync(process.execPath, [...RUN_TYPESCRIPT, file], { encoding: 'utf8' })
}

describe('a benchmark', needs('posix'), () => {
  it('fails without figures if a node dies', () => {
    const { status, stdout, stderr } = run('bench/main.ts', 'signal')
    assert.match(stderr, /The run failed: n1 exited with SIGKILL/)
    assert.deepEqual([status, stdout], [1, ''])
  })

  it('may stop a node on purpose', () => {
    assert.equal(run('bench/main.ts', 'stop').stdout, 'figures\n')
  })

  it('does not impose this rule on campaigns', () => {
    assert.equal(run('campaigns/overload/main.ts', 'signal').stdout, 'figures\n')
  })

  it('fails if calls fail', () => {
    requireNone(0, 'calls failed')
    assert.throws(() => requireNone(3, 'calls failed'), /The run failed: 3 calls failed/)
  })
})
