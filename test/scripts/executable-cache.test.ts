import assert from 'node:assert/strict'
import fs from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { crc32, gzipSync } from 'node:zlib'
import { installIn, type Program, START } from '../../scripts/release/cache.mjs'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const FILES = { [START]: 'start', 'dist/empty': '', 'dist/main.js': 'main' }
const LONG_AGO = new Date(2020, 0)

function install(base: string, version = '1.0.0'): string {
  const program: Program = {
    id: `${version}-0123456789abcdef`,
    files: Object.entries(FILES).map(([path, text]) => [path, text.length, crc32(text)]),
    content: () => gzipSync(Object.values(FILES).join('')),
  }
  return installIn(base, program)
}

function age(directory: string): string {
  for (const path of [START, '.']) fs.utimesSync(join(directory, path), LONG_AGO, LONG_AGO)
  return directory
}

describe("the executable's cache", needs('linux'), () => {
  const damages: Record<string, (file: string) => void> = {
    zeroed: (file) => fs.writeFileSync(file, Buffer.alloc(4)),
    truncated: (file) => fs.truncateSync(file),
    unreadable: (file) => fs.chmodSync(file, 0),
    missing: (file) => fs.rmSync(dirname(file), { recursive: true }),
  }
  for (const [what, damage] of Object.entries(damages)) {
    it(`repairs a file that is ${what}, and leaves the others in place`, () => {
      const base = temporaryDirectory()
      const directory = install(base)
      const file = join(directory, 'dist/main.js')
      const { ino } = fs.statSync(join(directory, START))
      const { ctimeMs } = fs.statSync(file)
      // The kernel's clock for files is coarse.
      do damage(file)
      while (fs.statSync(file, { throwIfNoEntry: false })?.ctimeMs === ctimeMs)
      install(base)
      assert.deepEqual([fs.readFileSync(file, 'utf8'), fs.statSync(file).mode & 0o777], ['main', 0o700])
      assert.equal(fs.statSync(join(directory, START)).ino, ino)
    })
  }

  it('leaves nothing on a full disk', (t) => {
    const base = temporaryDirectory()
    const { mock } = t.mock.method(fs, 'writeFileSync')
    mock.mockImplementationOnce(() => assert.fail('no space left'), 2)
    assert.throws(() => install(base), /no space left/)
    assert.equal(fs.readdirSync(base, { recursive: true }).length, 1)
  })

  it('reads unchanged files only after a reboot, and once a day', (t) => {
    t.mock.timers.enable({ apis: ['Date'] })
    const base = temporaryDirectory()
    const { readFileSync } = fs
    let boot = 'first'
    const { mock } = t.mock.method(fs, 'readFileSync', (path: string, encoding?: 'utf8') =>
      path.endsWith('boot_id') ? boot : readFileSync(path, encoding),
    )
    const verifies = (): boolean => {
      mock.resetCalls()
      install(base)
      return mock.calls.some((call) => String(call.arguments[0]).endsWith('main.js'))
    }
    install(base)
    assert.equal(verifies(), false)
    boot = 'second'
    assert.deepEqual([verifies(), verifies()], [true, false])
    t.mock.timers.tick(86_400_000)
    assert.deepEqual([verifies(), verifies()], [true, false])
  })

  it('removes only the releases that are no longer used', (t) => {
    const base = temporaryDirectory()
    const [unused, recent] = [install(base, '0.1.0'), install(base, '0.2.0')]
    const foreign = join(dirname(unused), 'notes')
    fs.cpSync(unused, foreign, { recursive: true })
    t.mock.timers.enable({ apis: ['setInterval'] })
    const running = age(install(base, '0.3.0'))
    t.mock.timers.tick(3_600_000)
    const directories = [age(unused), recent, running, age(foreign)]
    install(base)
    assert.deepEqual(directories.map(fs.existsSync), [false, true, true, true])
    assert.equal(fs.readdirSync(dirname(unused)).length, 4)
  })
})
