import assert from 'node:assert/strict'
import { join } from 'node:path'
import { Command } from 'commander'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { isInstalled, run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { PREVIOUS } from '../release/previous.ts'
import { installBuf, installCompilers } from './install.ts'
import { checkStubs, javaFilesOf } from './stubs.ts'

const PROTOS = join(ROOT, 'protos')
const TOOLCHAINS = { python3: '--version', go: 'version', mvn: '--version', javac: '--version' }

const { stubs } = new Command('npm run campaign -- protos')
  .description('Lint the .proto files, compare them with the last release, and build their stubs.')
  .option('--no-stubs', 'run only buf, which needs no Python, Go or Java')
  .parse()
  .opts<{ stubs: boolean }>()

const counts = { passed: 0, failed: 0, skipped: 0 }
const buf = await installBuf()
const released = await releasedProtos()
await step('buf lint', () => run(buf, ['lint', PROTOS]))
await step('buf breaking', () => run(buf, ['breaking', PROTOS, '--against', released]))
if (stubs) await checkLanguages()
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exitCode = counts.failed > 0 ? 1 : 0

async function checkLanguages(): Promise<void> {
  for (const [program, argument] of Object.entries(TOOLCHAINS)) {
    if (await isInstalled(program, argument)) continue
    counts.skipped++
    return console.log(`SKIP the stubs: ${program} is not installed`)
  }
  const compilers = await installCompilers()
  await step("Java's released class names", async () => {
    const current = await javaFilesOf(PROTOS, compilers)
    for (const file of await javaFilesOf(released, compilers)) assert.ok(current.includes(file), file)
  })
  for (const dir of ['api', 'protos'])
    await step(`${dir}/ in Python, Go and Java`, () => checkStubs(join(ROOT, dir), buf, compilers))
}

async function step(name: string, check: () => Promise<unknown>): Promise<void> {
  try {
    await check()
    counts.passed++
    console.log(`✔ ${name}`)
  } catch (error) {
    counts.failed++
    console.log(`✖ ${name}\n${String(error)}`)
  }
}

/** Extracts the previous release's files from Git, and returns their directory. */
async function releasedProtos(): Promise<string> {
  const dir = temporaryDirectory()
  await run('git', ['archive', '--output', join(dir, 'protos.tar'), `${PREVIOUS.commit}:protos`], {
    cwd: ROOT,
  })
  await run('tar', ['-xf', 'protos.tar'], { cwd: dir })
  return dir
}
