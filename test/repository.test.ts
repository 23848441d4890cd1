import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'

const ROOT = dirname(import.meta.dirname)

describe('the repository', () => {
  it('contains no machine-specific paths', () => {
    const pattern = '(^|[^[:alnum:]_./*:-])/(work|tmp|root|home|Users)/[[:alnum:]_.]'
    const { status, stdout, stderr } = spawnSync('git', ['grep', '--untracked', '-InE', pattern], {
      cwd: ROOT,
      encoding: 'utf8',
    })
    assert.equal(status, 1, stdout + stderr)
  })

  it('has no registry URLs in its lock files', () => {
    const locks = execFileSync('git', ['ls-files', '*package-lock.json'], { cwd: ROOT, encoding: 'utf8' })
    for (const lock of locks.trim().split('\n'))
      assert.deepEqual(readFileSync(join(ROOT, lock), 'utf8').match(/"resolved": ".*:\/\/.*/g), null, lock)
  })
})
