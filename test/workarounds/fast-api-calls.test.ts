import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { it } from 'node:test'
import { OPTIMIZER_FLAGS } from '../../src/workarounds/v8-flags.ts'

/**
 * Sets its arguments as flags, and optimizes a function for the shape of an object that then becomes garbage. Sooner or
 * later `Buffer.from` starts a collection while it flattens a string. `--gc-global` makes that a full one, which finds
 * the shape dead and discards the code that is making the call.
 */
const PROGRAM = `
  for (const flag of process.argv.slice(1)) require('node:v8').setFlagsFromString(flag)
  const padding = 'x'.repeat(4000)
  const sizeOf = (shaped, text) => (shaped ? shaped.size : 0) + Buffer.from(text).length
  function optimize() {
    const shaped = Object.assign(Object.create({}), { size: 1 });
    %PrepareFunctionForOptimization(sizeOf)
    for (let i = 0; i < 600; i++) sizeOf(i % 2 ? shaped : null, padding + i);
    %OptimizeFunctionOnNextCall(sizeOf)
    sizeOf(shaped, 'x')
  }
  optimize()
  for (let i = 0; i < 5000; i++) sizeOf(null, padding + i)`

function run(flags: readonly string[]) {
  const args = ['--gc-global', '--allow-natives-syntax', '--eval', PROGRAM, '--', ...flags]
  return spawnSync(process.execPath, args, { encoding: 'utf8' })
}

it('survives a collection in a call to Node that discards the optimized caller', (t) => {
  const { status, stdout, stderr } = run(OPTIMIZER_FLAGS)
  assert.deepEqual([status, stdout + stderr], [0, ''])
  const without = run([])
  if (without.status === 0) t.diagnostic('this Node.js survives without the flag; see docs/workarounds.md')
  else assert.match(without.stdout + without.stderr, /Lazy deopt after a fast API call/)
})
