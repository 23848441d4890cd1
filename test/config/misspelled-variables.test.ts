import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { misspelledVariables } from '../../src/config/misspelled-variables.ts'
import type { Environment } from '../../src/config/variables.ts'

const ROOT = join(import.meta.dirname, '../..')

function meant(env: Environment, reader: 'server' | 'client' = 'server'): string[] {
  return misspelledVariables(env, reader, () => false).map((text) => /mean (\w+)/.exec(text)?.[1] ?? text)
}

function assertAccepted(env: Environment): void {
  assert.deepEqual([...meant(env), ...meant(env, 'client')], [])
}

describe('a misspelled variable', () => {
  it('is a typo, or another name for a setting', () => {
    for (const [name, setting] of Object.entries({
      ...{ BALSA_HARTBEAT_MS: 'BALSA_HEARTBEAT_MS', BALSA_LISTEN_PORT: 'BALSA_LISTEN' },
      ...{ BALSA_NODE_ID: 'BALSA_ID', BALSA_NAME: 'BALSA_ID', BALSA_NODE_NAME: 'BALSA_ID' },
      ...{
        BALSA_SEED_PEERS: 'BALSA_PEERS',
        BALSA_AUTO_JOIN: 'BALSA_JOIN',
        BALSA_JOIN_ENDPOINTS: 'BALSA_JOIN',
      },
      BALSA_TLS_REQUIRE_CLIENT_AUTH: 'BALSA_TLS_CLIENT_AUTH',
      ...{ BALSA_DATA_DIR: 'BALSA_DATA', BALSA_PEER_LISTEN_ADDRESS: 'BALSA_PEER_LISTEN' },
      ...{ BALSA_USER_NAME: 'BALSA_USER', BALSA_CONFIG_FILE: 'BALSA_CONFIG' },
    }))
      assert.deepEqual(meant({ [name]: 'x' }), [setting])
  })

  it('is not excused by a setting with a similar name', () => {
    assert.deepEqual(meant({ BALSA_JOIN: 'x', BALSA_JOIN_AZ: 'x' }), ['BALSA_JOIN_AS'])
    const env = { BALSA_SERVER_TLS_CERT: 'x', BALSA_CLIENT_TLS_CRT: 'x' }
    assert.deepEqual(meant(env, 'client'), ['BALSA_CLIENT_TLS_CERT'])
  })

  it('is excused by the same setting in another form', () => {
    assertAccepted({ BALSA_USER_NAME: 'x', BALSA_TOKEN_FILE: 'x' })
    assertAccepted({ BALSA_SERVER_TLS_KEYS: 'x', BALSA_TLS_KEY: 'x' })
  })

  it('concerns only the program that would read it', () => {
    const env = { BALSA_NODE_ID: 'x', BALSA_ENDPOINT: 'x' }
    assert.deepEqual([meant(env), meant(env, 'client')], [['BALSA_ID'], ['BALSA_ENDPOINTS']])
  })

  it('is not one that is empty, or unlike any setting', () => {
    assertAccepted({
      BALSA_JOINS: '',
      BALSA_XYZZY: 'x',
      BALSA_URL: 'x',
      BALSA_UID: '1000',
      BALSA_BUILD_ID: 'x',
      BALSA_ADMIN_TOKEN: 'x',
      BALSA_SOURCE_ENDPOINTS: 'x',
      BALSA_VERSION: 'x',
      ELECTION_MS: '1',
    })
  })

  it("is not one of Kubernetes' for a service", () => {
    const url = 'tcp://10.0.0.1:7001'
    for (const service of [
      'BALSA',
      'BALSA_PEERS',
      'BALSA_CLIENT',
      'BALSA_DATA_BALSA',
      'BALSA_USER',
      'BALSA_TOKEN',
    ])
      for (const [suffix, value] of Object.entries({
        ...{ SERVICE_HOST: '10.0.0.1', SERVICE_PORT: '7001', SERVICE_PORT_PEERS: '8001', PORT: url },
        ...{
          PORT_7001_TCP: url,
          PORT_7001_TCP_PROTO: 'tcp',
          PORT_7001_TCP_PORT: '7001',
          PORT_53_UDP_ADDR: 'x',
        },
      }))
        assertAccepted({ [`${service}_${suffix}`]: value })
  })

  it("is not one that Balsa's own files use", () => {
    const patterns = [
      '{src,scripts,bench,campaigns,deploy,docker,examples}/**',
      'test/{support,docker}/**',
      '.ci/*',
    ]
    const exclude = ['**/node_modules', '**/misspelled-variables.ts']
    const names = globSync([...patterns, 'Dockerfile', '*.yaml'], { cwd: ROOT, exclude, withFileTypes: true })
      .filter((file) => file.isFile())
      .flatMap(
        (file) => readFileSync(join(file.parentPath, file.name), 'utf8').match(/BALSA_\w*[A-Z]\b/g) ?? [],
      )
    assert.ok(names.includes('BALSA_COMMAND_ID'))
    for (const name of new Set(names)) assertAccepted({ [name]: 'x' })
  })
})
