import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { accessAdvice } from '../../../src/cli/output/access-advice.ts'
import { UnavailableError } from '../../../src/common/errors.ts'
import { startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa } from '../support/balsa.ts'

/** Runs a command that fails with this exit code. Returns the line below the error. */
async function adviceOf(code: number, endpoint: string, ...args: string[]): Promise<string> {
  const { exitCode, errors } = await balsa('--endpoints', endpoint, '--timeout', '1m', ...args)
  assert.equal(exitCode, code, errors)
  return errors.trimEnd().split('\n').at(-1)!
}

describe('the hint for a denied connection', () => {
  it('identifies TLS problems', async () => {
    const [own, other] = [temporaryDirectory(), temporaryDirectory()]
    for (const dir of [own, other]) {
      const names = ['--node', 'n1=127.0.0.1', '--client', 'ann']
      const { exitCode, errors } = await balsa('certs', 'init', ...names, '--dir', dir)
      assert.equal(exitCode, 0, errors)
    }
    const tlsCa = join(own, 'ca.crt')
    await using node = await startLiveNode({
      tlsCa,
      tlsClientAuth: 'on',
      tlsCert: join(own, 'n1.crt'),
      tlsKey: join(own, 'n1.key'),
    })
    const at = node.clientAddress
    const stranger = ['--tls-cert', join(other, 'client-ann.crt'), '--tls-key', join(other, 'client-ann.key')]
    assert.match(await adviceOf(3, at, 'get', 'k'), /^Use https:/)
    for (const [command, code] of Object.entries({ health: 3, status: 2, 'quota ls': 2 }))
      assert.match(
        await adviceOf(code, `https://${at}`, ...command.split(' ')),
        /^Specify the CA.*--tls-ca/,
        command,
      )
    assert.match(
      await adviceOf(3, at, 'get', 'k', '--tls-ca', tlsCa),
      /^Provide a client certificate with --tls-cert/,
    )
    assert.match(await adviceOf(3, at, 'get', 'k', '--tls-ca', tlsCa, ...stranger), /^--tls-cert must be/)
  })

  it('distinguishes a missing user, a wrong password, a wrong token and unnecessary TLS', async () => {
    await using node = await startLiveNode()
    const at = node.clientAddress
    for (const line of ['user add root pw', 'user grant root root', 'auth enable'])
      assert.equal((await balsa('--endpoints', at, '--timeout', '1m', ...line.split(' '))).exitCode, 0)
    for (const command of ['get k', 'put k v', 'watch k', 'quota ls', 'user', 'backup -'])
      assert.match(await adviceOf(3, at, ...command.split(' ')), /^Set BALSA_USER/, command)
    assert.match(await adviceOf(3, at, 'get', 'k', '--user', 'root:no'), /^Check --user/)
    assert.match(
      await adviceOf(3, at, 'get', 'k', '--token', 'a.1.b'),
      /^Get a new token with `balsa user token/,
    )
    assert.match(await adviceOf(3, `https://${at}`, 'health'), /^Remove https:/)
  })

  it('is not misled by a key', () => {
    assert.equal(accessAdvice(new UnavailableError('get "this port has TLS": no leader is known')), undefined)
  })
})
