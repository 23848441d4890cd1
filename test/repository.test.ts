import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import semver from 'semver'
import { SHIPPED_NODE } from '../scripts/release/shipped-node.ts'
import { grepProject, projectFiles } from './support/project-files.ts'

const ROOT = dirname(import.meta.dirname)

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8')

const { engines } = JSON.parse(read('package.json')) as { engines: { node: string } }
const OLDEST_NODE = semver.minVersion(engines.node)!

describe('the repository', () => {
  it('contains no machine-specific paths', () => {
    assert.deepEqual(grepProject(/(^|[^\w./*:-])\/(work|tmp|root|home|Users)\/[\w.]/), [])
  })

  it('names one version of Node.js in the executables, the image, the workflows and the manual', () => {
    const { major, minor } = OLDEST_NODE
    assert.ok(semver.satisfies(SHIPPED_NODE, `^${major}.${minor}`))
    assert.ok(read('Dockerfile').includes(`ARG NODE_IMAGE=node:${major}-`))
    for (const workflow of projectFiles(/^\.github\/workflows\//))
      assert.deepEqual([...new Set(read(workflow).match(/(?<=node-version: ).*/g))], [`^${major}.${minor}`])
    for (const page of ['README.md', 'docs/install.md', 'docs/tutorial.md', 'docs/platforms.md'])
      assert.ok(read(page).includes(`Node.js ${major}.${minor} or later`), page)
  })

  it('has only production dependencies that accept the oldest supported Node.js', () => {
    const { packages } = JSON.parse(read('package-lock.json')) as {
      packages: Record<string, { dev?: boolean; engines?: { node?: string } }>
    }
    const refusing = Object.entries(packages).filter(
      ([, { dev, engines }]) => !dev && !semver.satisfies(OLDEST_NODE, engines?.node ?? '*'),
    )
    assert.deepEqual(
      refusing.map(([path]) => path),
      [],
    )
  })

  it('has no registry URLs in its lock files', () => {
    for (const lock of projectFiles(/package-lock\.json$/))
      assert.deepEqual(read(lock).match(/"resolved": ".*:\/\/.*/g), null, lock)
  })
})
