import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { describe, it } from 'node:test'
import { parse } from 'yaml'
import {
  BrokenInvariantError,
  DamagedDataError,
  DiskFullError,
  NotReadyError,
  OlderCopyError,
} from '../../src/common/errors.ts'
import { type NodeConfig, resolveConfig } from '../../src/config/config.ts'
import { readText, readYaml } from './support/manifests.ts'

type Variables = Record<string, string>

function assertSecure({ bootstrap, insecure, peerTlsCert, tlsCa, tlsCert }: NodeConfig): void {
  assert.ok(tlsCert && tlsCa && peerTlsCert)
  assert.ok(!insecure && !bootstrap)
}

describe('deploy/systemd', () => {
  const unit = readText('deploy/systemd/balsa.service')
  const valueOf = (key: string) => new RegExp(`^${key}=(.*)$`, 'm').exec(unit)?.[1]

  it('has a secure example configuration, with a directory that the unit can write to', () => {
    const path = 'deploy/systemd/node.json'
    const content: unknown = JSON.parse(readText(path))
    const { config, warnings } = resolveConfig({ file: { path, content } })
    assert.deepEqual(warnings, [])
    assertSecure(config)
    assert.equal(config.peers.get(config.id), config.peerAdvertise)
    assert.equal(config.dataDir, `/var/lib/${valueOf('StateDirectory')}`)
  })

  it('does not restart a node if a restart cannot help', () => {
    const codes = valueOf('RestartPreventExitStatus')?.split(' ').map(Number)
    for (const error of [new DamagedDataError(''), new OlderCopyError('')]) {
      assert.ok(codes?.includes(error.exitCode))
    }
    // A full disk may get space again, and the machine may get its address back.
    for (const error of [new DiskFullError(''), new NotReadyError('')]) {
      assert.ok(!codes?.includes(error.exitCode))
    }
  })

  it('restarts a crashed node indefinitely, with backoff', () => {
    assert.ok(
      !valueOf('RestartPreventExitStatus')!
        .split(' ')
        .includes(`${new BrokenInvariantError('').exitCode}`),
    )
    assert.deepEqual([valueOf('Restart'), valueOf('StartLimitIntervalSec')], ['always', '0'])
    assert.equal(
      Number(valueOf('RestartMaxDelaySec')),
      Number(valueOf('RestartSec')) * 2 ** Number(valueOf('RestartSteps')),
    )
  })
})

describe('the Compose files', () => {
  it("never name an image that they build, since services would replace each other's", () => {
    const others = readdirSync(new URL('../../docker', import.meta.url)).filter((name) =>
      name.endsWith('.yaml'),
    )
    for (const file of ['docker-compose.yaml', ...others.map((name) => `docker/${name}`)])
      assert.doesNotMatch(readText(file), /^ *image:/m, file)
  })

  it('pass BALSA_PEER_TRANSPORT to every node that they define', () => {
    const files = [
      'docker-compose.yaml',
      'docker/compose.5.yaml',
      'docker/compose.members.yaml',
      'deploy/compose/compose.yaml',
    ]
    for (const file of files) {
      const { services } = parse(readText(file), { merge: true, logLevel: 'error' }) as {
        services: Record<string, { environment: Record<string, string> }>
      }
      for (const { environment } of Object.values(services))
        if ('BALSA_ID' in environment)
          assert.equal(environment.BALSA_PEER_TRANSPORT, '${BALSA_PEER_TRANSPORT:-}', file)
    }
    assert.equal(resolveConfig({ env: { BALSA_PEER_TRANSPORT: '' } }).config.peerTransport, 'builtin')
  })
})

describe('deploy/compose', () => {
  const compose = readYaml('deploy/compose/compose.yaml') as {
    services: { node: { environment: Record<string, string> } }
  }
  const example = Object.fromEntries(
    Array.from(readText('deploy/compose/env.example').matchAll(/^(\w+)=(.*)$/gm), ([, key, value]) => [
      key,
      value,
    ]),
  ) as Record<string, string>

  /** Substitutes as Compose does, starting with the innermost variables. */
  const fill = (text: string, env: Variables): string => {
    const filled = text.replaceAll(
      /\$\{(\w+)(?::([-?+])([^${}]*))?\}/g,
      (_, name: string, kind?: string, rest?: string) => {
        if (kind === '+') return env[name] ? rest! : ''
        if (kind === '?') assert.ok(env[name], `${name} is required`)
        return env[name] ?? rest ?? ''
      },
    )
    return filled === text ? text : fill(filled, env)
  }
  const resolve = (env: Variables) => {
    const filled = Object.entries(compose.services.node.environment).map(([key, text]) => [
      key,
      fill(text, env),
    ])
    return resolveConfig({ env: Object.fromEntries(filled) as Variables })
  }

  it('produces a secure configuration from its example', () => {
    const { config, warnings } = resolve(example)
    assert.deepEqual(warnings, [])
    assertSecure(config)
    assert.equal(config.id, 'n1')
    assert.equal(config.listen, '10.0.0.1:7001')
    assert.equal(config.peers.get('n1'), config.peerAdvertise)
  })

  it('requires the mode, and keeps an installation without certificates as it is', () => {
    const earlier = { ...example, BALSA_CERTS: '', BALSA_INSECURE: '' }
    assert.throws(() => resolve(earlier), /BALSA_INSECURE is required/)
    const { config, warnings } = resolve({ ...earlier, BALSA_INSECURE: 'on' })
    assert.deepEqual(warnings, [])
    assert.deepEqual(
      [config.tlsCert, config.peerTlsCert, config.healthListen],
      [undefined, undefined, undefined],
    )
    assert.ok(config.insecure && !config.bootstrap)
  })
})
