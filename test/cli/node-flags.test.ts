import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { ALLOCATOR_SETTINGS, nodeFlags } from '../../src/cli/node-flags.ts'

describe('what the Node of a node is told', () => {
  it('to keep its young generation small', () => {
    assert.deepEqual(nodeFlags([]), ['--max-semi-space-size=8'])
  })

  it('what this Node was told as well, and last, where it counts; but not the port of a debugger', () => {
    const own = ['--max-semi-space-size=64', '--inspect=9229', '--enable-source-maps']
    const expected = ['--max-semi-space-size=8', '--max-semi-space-size=64', '--enable-source-maps']
    assert.deepEqual(nodeFlags(own), expected)
  })

  it('nothing of it where the environment does, in either spelling', () => {
    assert.deepEqual(nodeFlags([], '--no-warnings --max-semi-space-size=64'), [])
    assert.deepEqual(nodeFlags([], '--max_semi_space_size=64'), [])
    assert.deepEqual(nodeFlags([], '--no-warnings'), ['--max-semi-space-size=8'])
  })

  it('in a way that Node takes, in NODE_OPTIONS too, as the image and the unit for systemd have it', () => {
    const [flag] = nodeFlags([]) as [string]
    assert.equal(spawnSync(process.execPath, [flag, '-e', '']).status, 0)
    const env = { ...process.env, NODE_OPTIONS: flag }
    assert.equal(spawnSync(process.execPath, ['-e', ''], { env }).status, 0)
  })

  it('the same by a local cluster, the image, the unit for systemd and the manual', () => {
    const variables = Object.entries({ NODE_OPTIONS: nodeFlags([])[0], ...ALLOCATOR_SETTINGS })
    for (const file of ['Dockerfile', 'deploy/systemd/balsa.service', 'docs/configuration.md']) {
      const words = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8').split(/\s|Environment=/)
      for (const [name, value] of variables)
        assert.ok(words.includes(`${name}=${value}`), `${name} in ${file}`)
    }
  })
})
