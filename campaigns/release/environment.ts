// The command in the environment of a Node.js application.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { clusterFile } from '../../test/cli/support/local-cluster.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { until } from '../../test/support/until.ts'
import { Background, BARE, run, statusWhen, work } from './machine.ts'

const FOREIGN =
  '--require "./no such.js" --import tsx --loader=none --inspect-brk=127.0.0.1:0 --no-such-flag *'

const APPLICATION = {
  NODE_OPTIONS: `${FOREIGN} --max-old-space-size=1`,
  NODE_PATH: join(work, 'missing'),
  NODE_ICU_DATA: join(work, 'missing'),
  NODE_COMPILE_CACHE: join(work, 'compiled'),
  NODE_PRESERVE_SYMLINKS: '1',
  NODE_ENV: 'test',
  NODE_REPL_EXTERNAL_MODULE: join(work, 'missing'),
  NODE_USE_ENV_PROXY: '1',
  HTTPS_PROXY: '127.0.0.1:9',
}

export async function useNodeOptions(program: string): Promise<void> {
  const dir = mkdtempSync(join(work, 'options-'))
  const withHeap = (mib: number) => ({ ...BARE, NODE_OPTIONS: `${FOREIGN} --max-old-space-size=${mib}` })
  const start = ['cluster', 'start', '--nodes', '1', '--dir', dir, '--base-port', '0']
  {
    await using cluster = new Background([program, ...start], withHeap(3000))
    await until('the cluster', () => cluster.output.includes('is ready'), { evidence: () => cluster.output })
    const env = { ...BARE, ...APPLICATION, BALSA_ENDPOINTS: clusterFile(dir)[0]!.clientAddress }
    const balsa = (...args: string[]) => run([program, ...args], env)
    const { nodes } = await statusWhen(balsa, () => true)
    assert.match(readFileSync(`/proc/${nodes[0]!.pid}/cmdline`, 'utf8'), /--max-old-space-size=3000/)
    const inherited = await balsa('lock', 'job', '--', '/usr/bin/env')
    assert.deepEqual(
      inherited.match(/^(\w*NODE|HTTPS)_.*/gm)?.sort(),
      Object.entries(APPLICATION)
        .map((pair) => pair.join('='))
        .sort(),
    )
    assert.equal(await balsa('lock', 'job', '--', 'echo', '--node-options=-x'), '--node-options=-x\n')
  }
  const serve = ['sh', '-c', `exec ${clusterFile(dir)[0]!.restartCommand}`] as const
  for (const [mib, expected] of [
    [3000, `ignoring ${FOREIGN} in NODE_OPTIONS`],
    [40, 'raise the limit with NODE_OPTIONS'],
  ] as const) {
    await using node = new Background(serve, withHeap(mib))
    await until(expected, () => node.output.includes(expected), { evidence: () => node.output })
  }
}

/** A node whose settings come through a descriptor, and clients that know its CA only from the system's store. */
export async function useSystemCa(program: string): Promise<void> {
  const dir = mkdtempSync(join(work, 'authority-'))
  const [listen, peerListen] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
  await run([program, 'certs', 'init', '--dir', dir, '--node', 'n1=127.0.0.1'], BARE)
  const [data, tlsCert, tlsKey] = ['data', 'n1.crt', 'n1.key'].map((name) => join(dir, name))
  writeFileSync(join(dir, 'node.json'), JSON.stringify({ listen, peerListen, data, tlsCert, tlsKey }))
  const serve = 'BALSA_CONFIG=/dev/fd/3 exec "$0" serve 3<"$1/node.json"'
  await using _node = new Background(['sh', '-c', serve, program, dir], BARE)
  const env = { ...BARE, BALSA_ENDPOINTS: `https://${listen}`, SSL_CERT_FILE: join(dir, 'ca.crt') }
  await statusWhen(
    (...args) => run([program, '--tls-ca', env.SSL_CERT_FILE, ...args], env),
    () => true,
  )

  const lock = ['sh', '-c', `"$0" lock job -- sh -c 'echo kept >&3' 3>&1`, program] as const
  await assert.rejects(run(lock, env), { stderr: /--tls-ca/ })
  for (const option of ['--use-system-ca', '--use-openssl-ca']) {
    const NODE_OPTIONS = `${FOREIGN} ${option} --dns-result-order=ipv4first`
    assert.equal(await run(lock, { ...env, NODE_OPTIONS }), 'kept\n')
  }
}

/** A node accepts TLS 1.2 unless `NODE_OPTIONS` requires 1.3. */
export async function requireTls13(program: string): Promise<void> {
  const dir = mkdtempSync(join(work, 'versions-'))
  const [port, peerPort] = await reservePorts(2)
  await run([program, 'certs', 'init', '--dir', dir, '--node', 'n1=127.0.0.1'], BARE)
  const addresses = ['--listen', `127.0.0.1:${port}`, '--peer-listen', `127.0.0.1:${peerPort}`]
  const certificate = ['--tls-cert', join(dir, 'n1.crt'), '--tls-key', join(dir, 'n1.key')]
  const target = ['--endpoints', `https://127.0.0.1:${port}`, '--tls-ca', join(dir, 'ca.crt')]
  const ca = readFileSync(join(dir, 'ca.crt'))
  for (const [NODE_OPTIONS, expected] of [
    ['', 'connected'],
    ['--tls-min-v1.3', 'ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION'],
  ] as const) {
    const env = { ...BARE, NODE_OPTIONS }
    const serve = ['serve', '--data', join(dir, 'data'), ...addresses, ...certificate]
    await using _node = new Background([program, ...serve], env)
    await statusWhen(
      (...args) => run([program, ...target, ...args], env),
      () => true,
    )
    const socket = connect({ host: '127.0.0.1', port, ca, maxVersion: 'TLSv1.2' })
    const outcome = await once(socket, 'secureConnect').then(
      () => 'connected',
      (error: NodeJS.ErrnoException) => error.code,
    )
    socket.destroy()
    assert.equal(outcome, expected)
  }
}
