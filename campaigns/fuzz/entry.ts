// The module that Jazzer.js loads, in one process per target.
import { readdirSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { CACHE } from './install.ts'
import { check, cpuSeconds } from './target.ts'
import { TARGETS } from './targets/index.ts'

const target = TARGETS.find(({ name }) => name === process.env['BALSA_FUZZ_TARGET'])!
const seconds = Number(process.env['BALSA_FUZZ_SECONDS'])

/** The fuzzer first runs the empty input and the corpus, each file up to twice. That does not count as fuzzing. */
const initialInputs = 2 * readdirSync(join(CACHE, 'corpus', target.name)).length + 2
let inputs = 0
let deadline = Infinity

export function fuzz(input: Buffer): Promise<void> | void {
  if (++inputs === initialInputs) deadline = cpuSeconds() + seconds
  if (inputs % 16 === 0 && cpuSeconds() > deadline) {
    // libFuzzer can only limit wall time, and takes `exit` for a crash. It has already saved the corpus.
    writeSync(1, `finished ${inputs}\n`)
    process.kill(process.pid, 'SIGKILL')
  }
  return check(target, input)
}
