import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type ConfigSources, resolveConfig } from '../../src/config/config.ts'
import { assertNoPlainPort, needsCallerGate } from '../../src/server/exposure.ts'

const configOf = (flags: ConfigSources['flags']) =>
  resolveConfig({ flags: { peerAdvertise: 'n1:8001', ...flags } }).config

const CLIENT_TLS = { tlsCert: 'n1.crt', tlsKey: 'n1.key', tlsCa: 'ca.crt' }
const PEER_TLS = { peerTlsCert: 'n1.crt', peerTlsKey: 'n1.key', peerTlsCa: 'ca.crt' }

describe("a node's exposure", () => {
  for (const host of ['127.0.0.1', '127.9.9.9', 'localhost', 'LOCALHOST', '[::1]', '[0:0:0:0:0:0:0:1]'])
    it(`is none on ${host}`, () => {
      const config = configOf({ listen: `${host}:7001`, peerListen: `${host}:8001` })
      assertNoPlainPort(config)
      assert.equal(needsCallerGate(config), false)
      assert.equal(config.bootstrap, true)
    })

  for (const host of ['0.0.0.0', '[::]', '10.0.0.1', '[fd00::1]', '[1::1]', 'db1', '127.0.0.1.example.org'])
    for (const [key, flag, own, other] of [
      ['listen', '--listen', CLIENT_TLS, PEER_TLS],
      ['peerListen', '--peer-listen', PEER_TLS, CLIENT_TLS],
    ] as const)
      it(`needs TLS or --insecure with ${flag} on ${host}, and founds no cluster`, () => {
        const address = { [key]: `${host}:9000` }
        assert.throws(
          () => assertNoPlainPort(configOf({ ...address, ...other })),
          new RegExp(`reach ${flag} `),
        )
        for (const config of [configOf({ ...address, ...own }), configOf({ ...address, insecure: true })]) {
          assertNoPlainPort(config)
          assert.equal(config.bootstrap, false)
        }
      })
})
