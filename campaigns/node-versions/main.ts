// Fails on a version of Node.js for which the workarounds have not been reviewed, and on a flag or API that has changed.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { Command } from 'commander'
import { nodeDirectory, provideNode, ROOT } from '../../scripts/checks/needs.mjs'
import { TESTED_NODES } from '../../scripts/lib/node-versions.mjs'
import {
  flagsFor,
  HEAP_FLAGS,
  OPTIMIZER_FLAGS,
  QUIET_FLAGS,
  REVIEWED_NODES,
  WARM_UP_FLAGS,
} from '../../src/workarounds/v8-flags.ts'

const { args } = new Command('npm run campaign -- node-versions')
  .description('Check the workarounds that depend on the version of Node.js.')
  .argument('[version...]', 'default: the tested versions and the latest')
  .parse()

const SERVE_ONE_PUT = `const { startTestCluster } = await import('./dist/testing/index.js')
  const cluster = await startTestCluster()
  await cluster.client().put('key', 'value')
  await cluster.stop()`

function check(env: NodeJS.ProcessEnv): string {
  const node = (...words: string[]): string => {
    const { status, stdout, stderr } = spawnSync('node', words, {
      cwd: ROOT,
      env,
      encoding: 'utf8',
      timeout: 60_000,
    })
    assert.ok(status === 0 && stderr === '', `node ${words[0]} exited with ${status}: ${stderr}`)
    return stdout
  }
  const version = node('--print', 'process.versions.node').trim()
  assert.ok(
    REVIEWED_NODES.includes(parseInt(version)),
    `review docs/workarounds.md for Node.js ${version}, then add it to REVIEWED_NODES and, if it is LTS, to TESTED_NODES`,
  )
  const flags = flagsFor([...HEAP_FLAGS, ...OPTIMIZER_FLAGS, ...QUIET_FLAGS, ...WARM_UP_FLAGS], version)
  node(...flags.map(({ flag }) => flag), '--heap-growing-percent=50', '--eval', '')
  const defaults = node('--v8-options')
  for (const { usual } of flags)
    if (usual !== undefined)
      assert.ok(defaults.includes(`default: ${usual}\n`), `${usual} is not the default`)
  // A deprecation warning fails these.
  node('--import', './scripts/lib/erase-types.mjs', 'src/index.ts')
  node('dist/cli/main.js', '--help')
  node('--eval', `(async () => { ${SERVE_ONE_PUT} })()`)
  return version
}

const counts = { passed: 0, failed: 0, skipped: 0 }
function report(outcome: keyof typeof counts, text: string): void {
  counts[outcome]++
  console.log(`${outcome}: Node.js ${text}`)
}

rmSync(nodeDirectory('latest'), { recursive: true, force: true })
for (const version of args.length > 0 ? args : [...TESTED_NODES, 'latest']) {
  const env = provideNode(version)
  try {
    if (env === undefined) report('skipped', `${version} cannot be installed`)
    else report('passed', check(env))
  } catch (error) {
    report('failed', `${version}: ${(error as Error).message}`)
  }
}
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exitCode = counts.failed === 0 ? 0 : 1
