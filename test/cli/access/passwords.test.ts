import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { after, before, describe, it } from 'node:test'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { fakeWorld } from '../support/fake-context.ts'

// Readline reads the real environment, and disables line editing on a dumb terminal.
const { env } = process
before(() => void (process.env = { ...env, TERM: 'xterm' }))
after(() => void (process.env = env))

/** A world on a terminal, and the changes that reached its client. */
function terminal(isTTY = true) {
  const stdin = Object.assign(new PassThrough(), { isTTY })
  const changes: unknown[] = []
  const methods = { changeAccessControl: async (change: unknown) => void changes.push(change) }
  const world = fakeWorld({ stdin, methods, env: { HOME: temporaryDirectory() } })
  world.stdout.isTTY = world.stderr.isTTY = isTTY
  return { stdin, world, changes }
}

async function type(keys: string, ...args: string[]) {
  const { stdin, world, changes } = terminal()
  const ended = world.run(...args)
  await world.stderr.waitFor(/New password for ann/)
  stdin.write(keys)
  return { exitCode: await ended, changes, screen: world.stdout.text + world.stderr.text }
}

describe('a new password', () => {
  for (const [action, ...args] of [
    ['addUser', 'user', 'add', 'ann'],
    ['addUser', 'user', 'add', 'ann', '-'],
    ['setPassword', 'user', 'password', 'ann'],
  ]) {
    it(`is typed twice and hidden for \`${args.join(' ')}\``, async () => {
      const { exitCode, changes, screen } = await type('sécrex\x7ft\rsécret\r', ...args)
      assert.deepEqual([exitCode, changes], [0, [{ action, user: 'ann', password: 'sécret' }]])
      assert.doesNotMatch(screen, /cre/)
    })
  }

  it('changes nothing after a mismatch, Ctrl-C or Ctrl-D', async () => {
    for (const [keys, expected] of [
      ['a\rb\r', 2],
      ['a\r\x03', 130],
      ['\x04', 2],
    ] as const) {
      const { exitCode, changes } = await type(keys, 'user', 'add', 'ann')
      assert.deepEqual([exitCode, changes], [expected, []], JSON.stringify(keys))
    }
  })

  it('may be left empty for a new user, with a warning', async () => {
    const { changes, screen } = await type('\r', 'user', 'add', 'ann')
    assert.deepEqual(changes, [{ action: 'addUser', user: 'ann', password: undefined }])
    assert.match(screen, /only with a client certificate/)
  })

  it('is not requested from a script, with --json or with --no-password', async () => {
    for (const [isTTY, ...flags] of [[false], [true, '--json'], [true, '--no-password']] as const) {
      const { world, changes } = terminal(isTTY)
      assert.equal(await world.run('user', 'add', 'ann', ...flags), 0)
      assert.deepEqual(changes, [{ action: 'addUser', user: 'ann' }])
      assert.match(world.stderr.text, isTTY ? /^$/ : /^balsa: warning: without a password/)
    }
    assert.equal(await terminal(false).world.run('user', 'password', 'ann'), 2)
    assert.equal(await terminal().world.run('user', 'add', 'ann', 'secret', '--no-password'), 2)
  })

  it('is neither echoed nor run by the shell, which continues afterward', async () => {
    const { stdin, world, changes } = terminal()
    const ended = world.run('shell')
    await world.stdout.waitFor(/balsa> /)
    stdin.write('user add ann\r')
    await world.stderr.waitFor(/New password/)
    stdin.write('secret\rsecret\r')
    await world.stdout.waitFor(/OK[^]*balsa> /)
    stdin.write('exit\r')
    assert.equal(await ended, 0)
    assert.deepEqual(changes, [{ action: 'addUser', user: 'ann', password: 'secret' }])
    assert.doesNotMatch(world.stdout.text + world.stderr.text, /secret/)
  })
})
