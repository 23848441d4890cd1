import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { Command } from 'commander'
import { isInstalled } from '../../test/support/programs.ts'
import { WINE_DEFECTS } from './defects.ts'
import { CACHE, copyClone, install, NODE_VERSION, runTests } from './machine.ts'

/** The tests that depend most on the system. */
const DIRECTORIES = ['backup', 'cli', 'cluster', 'config', 'docs', 'scripts', 'server', 'storage']

const { args } = new Command('npm run campaign -- wine')
  .description(`Run tests on Node.js ${NODE_VERSION} for Windows, under Wine.`)
  .argument('[paths...]', `as for npm test (default: ${DIRECTORIES.join(', ')})`)
  .parse()

if (await isInstalled('wine', '--version'))
  report(await run(args.length > 0 ? args : DIRECTORIES.map((name) => `test/${name}/`)))
else console.log('SKIP wine is not installed\n0 passed, 0 failed, 1 skipped')

async function run(paths: readonly string[]): Promise<string> {
  install()
  // Paths on Windows often contain a space.
  const clone = mkdtempSync(join(CACHE, 'a clone-'))
  const logFile = join(CACHE, `tests-${process.pid}.log`)
  console.log(`writing the output to ${logFile}`)
  try {
    await copyClone(clone)
    runTests(clone, paths, logFile)
    return readFileSync(logFile, 'utf8')
  } finally {
    rmSync(clone, { recursive: true, force: true })
  }
}

function report(output: string): void {
  const [, passed, skipped] = /(\d+) passed, \d+ failed, (\d+) skipped\n$/.exec(output) ?? []
  if (passed === undefined) throw new Error(`the test runner did not finish:\n${output.slice(-2000)}`)
  const failures = output.match(/(?<=^failed: ).*/gm) ?? []
  let failed = 0
  for (const failure of failures) {
    const defect = WINE_DEFECTS.find(({ tests }) => tests.some((test) => failure.startsWith(test)))
    if (defect === undefined) failed++
    console.log(defect === undefined ? `failed: ${failure}` : `skipped: ${defect.cause}: ${failure}`)
  }
  for (const line of output.match(/^\s+skipped: .*/gm) ?? []) console.log(line)
  console.log(`${passed} passed, ${failed} failed, ${Number(skipped) + failures.length - failed} skipped`)
  process.exitCode = failed > 0 || passed === '0' ? 1 : 0
}
