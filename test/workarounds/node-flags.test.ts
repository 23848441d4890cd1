import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { ALLOCATOR_SETTINGS, nodeFlags } from '../../src/workarounds/node-flags.ts'
import { HEAP_FLAGS, OPTIMIZER_FLAGS } from '../../src/workarounds/v8-flags.ts'

describe('the Node.js flags for a node', () => {
  it('keep the young generation small', () => {
    assert.deepEqual(nodeFlags([]), ['--max-semi-space-size=8'])
  })

  it("include this process's flags last, so that they win, but not the debugger port", () => {
    const own = ['--max-semi-space-size=64', '--inspect=9229', '--enable-source-maps']
    const expected = ['--max-semi-space-size=8', '--max-semi-space-size=64', '--enable-source-maps']
    assert.deepEqual(nodeFlags(own), expected)
  })

  it('omit the setting if the environment has it, in either spelling', () => {
    assert.deepEqual(nodeFlags([], '--no-warnings --max-semi-space-size=64'), [])
    assert.deepEqual(nodeFlags([], '--max_semi_space_size=64'), [])
    assert.deepEqual(nodeFlags([], '--no-warnings'), ['--max-semi-space-size=8'])
  })

  it('that a node sets itself are known to V8', () => {
    const args = [...HEAP_FLAGS, ...OPTIMIZER_FLAGS, '-e', '']
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
    assert.deepEqual([status, stderr], [0, ''])
  })

  it('are accepted by Node, including in NODE_OPTIONS as the image and the systemd unit use them', () => {
    const [flag] = nodeFlags([]) as [string]
    assert.equal(spawnSync(process.execPath, [flag, '-e', '']).status, 0)
    const env = { ...process.env, NODE_OPTIONS: flag }
    assert.equal(spawnSync(process.execPath, ['-e', ''], { env }).status, 0)
  })

  it('are the same in a local cluster, the image, the systemd unit and the manual', () => {
    const variables = Object.entries({ NODE_OPTIONS: nodeFlags([])[0], ...ALLOCATOR_SETTINGS })
    for (const file of ['Dockerfile', 'deploy/systemd/balsa.service', 'docs/memory.md']) {
      const words = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8').split(/\s|Environment=/)
      for (const [name, value] of variables)
        assert.ok(words.includes(`${name}=${value}`), `${name} in ${file}`)
    }
  })
})
