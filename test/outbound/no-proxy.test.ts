import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { mapProxyName } from '@grpc/grpc-js/build/src/http_proxy.js'
import { pino } from 'pino'
import { applyNoProxyToGrpcJs, proxyFor } from '../../src/outbound/proxy.ts'
import { startOpenTelemetry, type TracedNode } from '../../src/telemetry/tracing/open-telemetry.ts'
import { readOtelVariables } from '../../src/telemetry/tracing/otel-variables.ts'

// These tests only choose routes. They open no connections.
const PROXY = 'http://127.0.0.1:1'

function isDirect(host: string, NO_PROXY: string): boolean {
  return !proxyFor(new URL(`https://${host}`), { HTTPS_PROXY: PROXY, NO_PROXY })
}

describe('NO_PROXY', () => {
  for (const [entry, inside, outside] of [
    ['10.0.0.0/8', '10.0.0.0 10.255.255.255:9000 [::ffff:10.0.0.1]', '9.255.255.255 11.0.0.0 10.0.0.1.test'],
    ['192.0.2.130/25', '192.0.2.128', '192.0.2.127'],
    ['192.0.2.1/32', '192.0.2.1', '192.0.2.0'],
    ['192.0.2.1:9000', '192.0.2.1:9000', '192.0.2.1'],
    ['0.0.0.0/0', '192.0.2.1', '[fd00::1] s3.test'],
    ['FC00::/7', '[fc00::] [fdff::1]:9000', '[fe00::] 10.0.0.1'],
    ['[fd00::]/64', '[fd00::1]', '[fd00:0:0:1::]'],
    ['fd00::1/128', '[fd00::1]', '[fd00::]'],
    ['fd00:0::0001', '[fd00::1]', '[fd00::]'],
    ['[fd00::1]', '[fd00::1]', '[fd00::]'],
    ['::/0', '[fd00::1]', '192.0.2.1 s3.test'],
  ] as const) {
    it(`matches the addresses in ${entry}`, () => {
      for (const host of inside.split(' ')) assert.ok(isDirect(host, `other.test, ${entry}`), host)
      for (const host of outside.split(' ')) assert.ok(!isDirect(host, entry), host)
    })
  }

  it('ignores an invalid range, and applies the other entries', () => {
    const prefixes = ['', '33', '-1', '8x', '8.5', '0x8', '8/8', '8:443', '9'.repeat(400)]
    const others = ['/', '/0', '10/8', '10.0.0.256/8', 's3.test/0', 'fd00::/129', 'fd00::%a/8']
    for (const entry of [...prefixes.map((prefix) => `10.0.0.1/${prefix}`), ...others]) {
      for (const host of ['10.0.0.1', '[fd00::]', 's3.test']) assert.ok(!isDirect(host, entry), entry)
      assert.ok(isDirect('10.0.0.1', `${entry},10.0.0.0/8`), entry)
    }
  })

  for (const [collector, variables, expected] of [
    ['[::1]:1', { no_proxy: '::/64' }, 'direct'],
    ['127.0.0.2:1', { NO_PROXY: 'a.test, 127.0.0.0/8' }, 'direct'],
    ['[::1]:1', { no_proxy: 'fd00::/8' }, 'proxied'],
    ['[::1]:1', { no_proxy: '::/64', no_grpc_proxy: 'a.test' }, 'proxied'],
  ] as const) {
    it(`leaves traces over gRPC ${expected} with ${JSON.stringify(variables)}`, async (t) => {
      const original = process.env
      t.after(() => (process.env = original))
      process.env = { ...variables, https_proxy: PROXY, OTEL_EXPORTER_OTLP_ENDPOINT: `http://${collector}` }
      process.env.OTEL_EXPORTER_OTLP_PROTOCOL = 'grpc'
      const settings = readOtelVariables(process.env, (warning) => assert.fail(warning))!
      await startOpenTelemetry(settings, {} as TracedNode, pino({ enabled: false }))
      const { target } = mapProxyName({ scheme: 'dns', path: collector }, {})
      assert.equal(target.path === collector ? 'direct' : 'proxied', expected)
    })
  }

  it("keeps the exemptions of an application's own grpc-js channels", () => {
    const env: NodeJS.ProcessEnv = { grpc_proxy: PROXY, no_proxy: 'a.test,::/64' }
    applyNoProxyToGrpcJs('not a URL', env)
    applyNoProxyToGrpcJs('[::1]:1', env)
    assert.equal(env.no_grpc_proxy, 'a.test,::/64,::1')
  })
})
