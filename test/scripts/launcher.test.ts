import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { acceptedOptions } from '../../scripts/release/node-options.ts'
import { COMMANDS } from '../../src/cli/program.ts'

describe("the Debian package's launcher", needs('linux'), () => {
  it('finds the program through any symbolic link, with nothing on the PATH', () => {
    const cwd = realpathSync(temporaryDirectory())
    const usr = join(cwd, 'my usr')
    for (const path of ['bin', 'lib/balsa']) mkdirSync(join(usr, path), { recursive: true })
    copyFileSync(new URL('../../scripts/release/launcher.sh', import.meta.url), join(usr, 'bin/balsa'))
    writeFileSync(join(usr, 'lib/balsa/node'), '#!/bin/sh\necho "$BALSA_EXECUTABLE|$3|$4"', { mode: 0o755 })
    const links = {
      absolute: join(usr, 'bin/balsa'),
      relative: 'my usr/bin/balsa',
      chain: 'relative',
      directory: 'my usr/bin',
    }
    for (const [name, target] of Object.entries(links)) symlinkSync(target, join(cwd, name))
    for (const path of ['absolute', 'relative', 'chain', 'directory/balsa'])
      assert.equal(
        execFileSync('/bin/sh', [path, 'a b'], { cwd, env: { PATH: '/none' }, encoding: 'utf8' }),
        `${cwd}/${path}|${usr}/lib/balsa/dist/cli/main.js|a b\n`,
      )
  })

  it('limits the allocator only for a node, and leaves other variables alone', () => {
    const cwd = temporaryDirectory()
    for (const path of ['bin', 'lib/balsa']) mkdirSync(join(cwd, path), { recursive: true })
    copyFileSync(new URL('../../scripts/release/launcher.sh', import.meta.url), join(cwd, 'bin/balsa'))
    writeFileSync(join(cwd, 'lib/balsa/node'), '#!/bin/sh\necho "$home$MALLOC_ARENA_MAX"', { mode: 0o755 })
    const run = (line: string): string =>
      execFileSync('/bin/sh', ['bin/balsa', ...line.split(' ')], {
        cwd,
        env: { home: 'mine' },
        encoding: 'utf8',
      })
    for (const line of ['serve', '--json serve --id n1', '--timeout 1s --user=a serve'])
      assert.equal(run(line), 'mine2\n', line)
    for (const line of ['lock a -- npm run serve', 'elect serve', '--user serve lock', '--help', '--json'])
      assert.equal(run(line), 'mine\n', line)
  })

  it('takes the same part of NODE_OPTIONS as the executable', () => {
    const cwd = temporaryDirectory()
    for (const path of ['bin', 'lib/balsa']) mkdirSync(join(cwd, path), { recursive: true })
    copyFileSync(new URL('../../scripts/release/launcher.sh', import.meta.url), join(cwd, 'bin/balsa'))
    const script = '#!/bin/sh\nprintf "%s\\n" "$NODE_OPTIONS" "$BALSA_SAVED_NODE_OPTIONS" "$@"'
    writeFileSync(join(cwd, 'lib/balsa/node'), script, { mode: 0o755 })
    const network = ['--use-openssl-ca', '--use-system-ca', '--dns-result-order=ipv4first']
    const flags = [...process.allowedNodeEnvironmentFlags, '--max_old_space_size', ...network]
    const NODE_OPTIONS = flags.flatMap((flag) => [flag, `${flag}=`, `${flag}=1`, `${flag}=1G`]).join(' ')
    for (const command of Object.keys(COMMANDS)) {
      const output = execFileSync('/bin/sh', ['bin/balsa', command], { cwd, env: { NODE_OPTIONS } })
      const [seen, saved, , , ...args] = output.toString().split('\n')
      assert.deepEqual([seen, saved], ['', NODE_OPTIONS])
      assert.deepEqual(args.slice(0, -3), acceptedOptions(command, NODE_OPTIONS), command)
    }
    const documented = ['--max-old-space-size=4096', '--enable-source-maps', '--inspect-port=9229']
    assert.deepEqual(acceptedOptions('serve', `-r x --inspect ${documented.join(' ')}`), documented)
    const tls = ['--tls-min-v1.3', '--tls-cipher-list=1', '--tls-cipher-list=1G']
    assert.deepEqual(new Set(acceptedOptions('once', NODE_OPTIONS)), new Set([...network, ...tls]))
  })
})
