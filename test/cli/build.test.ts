import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { commitOf } from '../../scripts/lib/setup.ts'
import { readBuild } from '../../src/cli/build.ts'
import { newProgram } from '../../src/cli/run.ts'
import { BalsaClient } from '../../src/index.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { fakeWorld } from './support/fake-context.ts'

describe('the build commit', () => {
  it('comes only from the source repository', needs('git'), () => {
    const root = temporaryDirectory()
    const git = (...args: string[]) =>
      execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@a.test', ...args], {
        cwd: root,
      }).toString()
    git('init', '--quiet')
    assert.equal(commitOf(root), '')
    git('commit', '--allow-empty', '--no-gpg-sign', '--message=first')
    const commit = git('rev-parse', 'HEAD').slice(0, 8)
    assert.equal(commitOf(root), commit)
    mkdirSync(join(root, 'src'))
    writeFileSync(join(root, 'src/new.ts'), '')
    assert.equal(commitOf(root), `${commit}-dirty`)
    assert.equal(commitOf(join(root, 'src')), '')
  })

  it('follows the version in --version, if known', () => {
    const root = temporaryDirectory()
    const main = pathToFileURL(join(root, 'dist/cli/main.js')).href
    const printed = () => newProgram({ ...fakeWorld().context, ...readBuild(main) }).version()
    writeFileSync(join(root, 'package.json'), '{"version":"1.2.3"}')
    assert.equal(printed(), '1.2.3')
    mkdirSync(join(root, 'dist'))
    writeFileSync(join(root, 'dist/commit'), '\n')
    assert.equal(printed(), '1.2.3')
    writeFileSync(join(root, 'dist/commit'), '1a2b3c4d\n')
    assert.equal(printed(), '1.2.3+1a2b3c4d')
  })

  it('is a separate field of the status', async () => {
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    const [status] = (await client.status()).nodes
    assert.deepEqual([status?.version, status?.buildCommit], ['1.2.3', '1a2b3c4d'])
  })
})
