import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { spawnSync } from 'node:child_process'
import { join, win32 } from 'node:path'
import { describe, it } from 'node:test'
import { explain } from '../../src/cli/failure.ts'
import { quoteForCmd } from '../../src/cli/input/shell-words.ts'
import { Job } from '../../src/cli/job.ts'
import { type Host, launchOf, shellLaunchOf } from '../../src/cli/launch.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { fakeWorld } from './support/fake-context.ts'

const NPM = 'C:\\Program Files (x86)\\npm.cmd'

function windowsWith(...files: string[]): Host {
  return {
    platform: 'win32',
    env: { PATH: '"C:\\Program Files (x86)";;C:\\bin', SystemRoot: 'D:\\Windows' },
    isFile: (path) => files.some((file) => win32.resolve(file).toLowerCase() === path.toLowerCase()),
  }
}

function isRefusal(error: unknown): boolean {
  const { code, exitCode } = explain(error)
  return code === 'NEEDS_SHELL' && exitCode === 2
}

describe('how a command is started', () => {
  it('uses no shell for an executable, for a missing program, or on other systems', () => {
    const mac: Host = { ...windowsWith(NPM), platform: 'darwin' }
    for (const host of [windowsWith(NPM, 'C:\\bin\\npm.exe'), windowsWith(), mac])
      assert.deepEqual(launchOf(['npm', '"a&b"'], host), { program: 'npm', args: ['"a&b"'] })
  })

  it('finds a batch file by name or path, and keeps its arguments apart', () => {
    for (const name of ['npm', 'npm.cmd', NPM, 'C:/Program Files (x86)/npm'])
      assert.deepEqual(launchOf([name, 'run', 'a b', '', 'a=b', 'C:\\'], windowsWith(NPM)), {
        program: 'D:\\Windows\\System32\\cmd.exe',
        args: ['/d', '/v:off', '/s', '/c', `""${NPM}" run "a b" "" "a=b" C:\\"`],
        isVerbatim: true,
      })
  })

  it('prefers the PATH to the current directory', () => {
    assert.equal(launchOf(['npm'], windowsWith('npm.bat', NPM)).args.at(-1), `""${NPM}""`)
  })

  it('refuses what cmd.exe would interpret', () => {
    const host = windowsWith(NPM, 'C:\\%OS%\\job.bat')
    for (const program of ['npm', 'NPM.CMD', 'echo'])
      for (const character of '"%!^&|<>\r\n\x1a')
        assert.throws(() => launchOf([program, 'run', `a${character}b`], host), isRefusal)
    for (const command of [['npm', 'a b\\'], ['C:\\%OS%\\job'], ['dir'], ['echo', 'off'], ['echo', '/?']])
      assert.throws(() => launchOf(command, host), isRefusal)
  })

  it('gives a shell command to sh, or else to cmd.exe', () => {
    assert.deepEqual(shellLaunchOf('a | b', windowsWith('C:\\bin\\sh.exe')).args, ['-c', 'a | b'])
    assert.deepEqual(shellLaunchOf('a | b', windowsWith()).args, ['/d', '/v:on', '/s', '/c', '"a | b"'])
    assert.throws(() => shellLaunchOf('echo %balsa_key%', windowsWith()), isRefusal)
  })
})

it('quotes hints for the Command Prompt on Windows', () => {
  const hint = ['C:\\bin', 'C:\\a b\\', 'a"&b', ''].map(quoteForCmd).join(' ')
  assert.equal(hint, String.raw`C:\bin "C:\a b\\" "a""&b" ""`)
})

describe('a command on Windows', needs('windows'), () => {
  function batchFile() {
    const dir = temporaryDirectory()
    const file = join(dir, 'my job')
    const script = `require('fs').writeFileSync(__dirname + '/args', JSON.stringify(process.argv.slice(2)))`
    writeFileSync(join(dir, 'job.cjs'), `${script}; process.exit(7)`)
    writeFileSync(`${file}.cmd`, `@"${process.execPath}" "%~dp0job.cjs" %*\r\n`)
    return { file, received: (): unknown => JSON.parse(readFileSync(join(dir, 'args'), 'utf8')) }
  }

  it('gets its arguments through a batch file, and returns its exit code', async () => {
    const { file, received } = batchFile()
    const args = ['run', 'a b', '', '--x=1,2;3', '(a)', "it's", 'C:\\dir\\', '*', 'größe']
    const job = new Job(launchOf([file, ...args]), { context: fakeWorld().context, env: {} })
    assert.equal((await job.exited).exitCode, 7)
    assert.deepEqual(received(), args)
  })

  it('can be echo', () => {
    for (const words of [['my', 'turn'], []]) {
      const { program, args, isVerbatim } = launchOf(['echo', ...words])
      const { stdout } = spawnSync(program, args, { windowsVerbatimArguments: isVerbatim, encoding: 'utf8' })
      assert.equal(stdout.trimEnd(), words.join(' '))
    }
  })

  it('can be a shell command', async () => {
    const job = new Job(shellLaunchOf('exit 5'), { context: fakeWorld().context, env: {} })
    assert.equal((await job.exited).exitCode, 5)
  })

  for (const command of ['lock', 'once', 'elect'])
    it(`is refused before ${command} connects`, async () => {
      const world = fakeWorld()
      assert.equal(
        await world.run(
          '--json',
          command,
          'name',
          ...(command === 'once' ? ['--remember', '1d'] : []),
          '--',
          batchFile().file,
          'a&b',
        ),
        2,
      )
      assert.match(world.stderr.text, /"code":"NEEDS_SHELL"/)
      assert.deepEqual(world.connections, [])
    })
})
