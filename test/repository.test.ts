import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import semver from 'semver'
import { TESTED_NODES } from '../scripts/lib/node-versions.mjs'
import { grepProject, projectFiles } from './support/project-files.ts'

const ROOT = dirname(import.meta.dirname)

describe('the repository', () => {
  it('contains no machine-specific paths', () => {
    assert.deepEqual(grepProject(/(^|[^\w./*:-])\/(work|tmp|root|home|Users)\/[\w.]/), [])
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
    for (const lock of projectFiles(/package-lock\.json$/))
      assert.deepEqual(readFileSync(join(ROOT, lock), 'utf8').match(/"resolved": ".*:\/\/.*/g), null, lock)
  })
})
