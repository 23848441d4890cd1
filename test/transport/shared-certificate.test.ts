import assert from 'node:assert/strict'
import { afterEach, before, describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { Credentials } from '../../src/rpc/tls/credentials.ts'
import { closeAll, closeLater } from '../rpc/support.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { Authority, writeFiles } from '../support/tls/authority.ts'
import { NamedPeers, until, type NamedNode } from './named-peers.ts'

describe('one certificate for all peers', needs('linux'), () => {
  let authority: Authority
  before(async () => {
    authority = await Authority.create()
  })
  afterEach(closeAll)

  /** Starts n2 and n1 with the same certificate. Resolves to n1, after its first attempt to reach n2. */
  async function connect(names: string[], isShared: boolean, issuer = authority): Promise<NamedNode> {
    const pair = await issuer.issue('balsa', { names })
    const files = await writeFiles(temporaryDirectory(), 'shared', pair, authority.ca)
    const deps = { clock: systemClock(), logger: { info() {}, warn() {} } }
    const tls = await Credentials.load({ flags: '--peer-tls', ...files, isShared }, deps)
    closeLater(() => tls.close())
    const peers = new NamedPeers()
    peers.dns.set('n2', '127.0.0.2')
    await peers.start('n2', '127.0.0.2', { tls })
    const n1 = await peers.start('n1', '127.0.0.1', { tls })
    await until('n1 has tried', () => outcomeOf(n1) !== '')
    return n1
  }

  const outcomeOf = ({ heard }: NamedNode): string =>
    heard.events.find((event) => /^\w+ n2/.test(event)) ?? ''

  it('accepts a two-label wildcard, for streams and for calls', async () => {
    const n1 = await connect(['*.peers'], true)
    assert.equal(outcomeOf(n1), 'connected n2')
    assert.equal(await n1.call('n2'), 'n2')
  })

  it('still verifies the host name and the authority', async () => {
    for (const name of ['*.others', '*.peers.svc', 'n1.peers', '*'])
      assert.match(outcomeOf(await connect([name], true)), /certificate is not valid for n2\.peers/)
    assert.match(outcomeOf(await connect(['*.peers'], true, await Authority.create())), /not trusted/)
  })

  it('is refused without the setting, which the reason names', async () => {
    assert.match(outcomeOf(await connect(['*.peers'], false)), /only two labels.*--peer-tls-shared on/)
    const n1 = await connect(['n1.peers', 'n2.peers'], false)
    assert.match(outcomeOf(n1), /claims to be n1, but its certificate is for.*--peer-tls-shared on/)
    assert.match(await n1.call('n2'), /unknown node/)
  })
})
