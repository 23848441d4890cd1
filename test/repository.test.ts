import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import semver from 'semver'
import { TESTED_NODES } from '../scripts/lib/node-versions.mjs'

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

  it('has only production dependencies that accept the oldest supported Node.js, and the next major versions', () => {
    const { packages } = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8')) as {
      packages: Record<string, { dev?: boolean; engines?: { node?: string } }>
    }
    const versions = TESTED_NODES.map((version) => (version === '22' ? '22.12.0' : semver.coerce(version)!))
    const refusing = Object.entries(packages).filter(
      ([, { dev, engines }]) =>
        !dev && !versions.every((version) => semver.satisfies(version, engines?.node ?? '*')),
    )
    assert.deepEqual(
      refusing.map(([path]) => path),
      [],
    )
  })

  it('has no registry URLs in its lock files', () => {
    const locks = execFileSync('git', ['ls-files', '*package-lock.json'], { cwd: ROOT, encoding: 'utf8' })
    for (const lock of locks.trim().split('\n'))
      assert.deepEqual(readFileSync(join(ROOT, lock), 'utf8').match(/"resolved": ".*:\/\/.*/g), null, lock)
  })
})
