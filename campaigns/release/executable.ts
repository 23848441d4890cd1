// The single executable runs its program from memory, and has that program as bundles of its own.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { copyFileSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { Client, credentials } from '@grpc/grpc-js'
import { clusterFile } from '../../test/cli/support/local-cluster.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { until } from '../../test/support/until.ts'
import { zipOf } from '../../test/support/zip.ts'
import {
  Background,
  BARE,
  executable,
  installPackage,
  type Program,
  run,
  statusWhen,
  succeeds,
  work,
} from './machine.ts'

const UNSHARE = ['/usr/bin/unshare', '--map-root-user', '--mount'] as const

/** Enters a read-only root without a home or temporary directory. Only /data is writable, and it is `noexec`. */
const READ_ONLY_ROOT = `export PATH=/usr/sbin:/usr/bin
  root=$1 data=$2 balsa=$3
  shift 3
  mount -t tmpfs none "$root"
  cd "$root"
  mkdir usr proc dev data
  touch balsa dev/null
  for name in bin lib lib64; do ln -s usr/$name $name; done
  mount --rbind /usr usr
  mount -o remount,bind,ro usr
  mount --rbind /proc proc
  mount --bind /dev/null dev/null
  mount --bind -o ro "$balsa" balsa
  mount --bind -o noexec "$data" data
  mount -o remount,bind,ro .
  exec chroot . env -C /data -u HOME /balsa "$@"`

const RUNS = 15

/** These allow for the noise of a busy machine. A node's start also takes about a tenth more than from files. */
const MAX_CPU_RATIOS: Readonly<Record<string, number>> = { put: 1.1, status: 1.1, serve: 1.3 }

export function mountObstacle(): string | false {
  return (
    !succeeds([...UNSHARE, 'mount', '-t', 'tmpfs', 'none', work]) &&
    'mounting in a private namespace is not permitted'
  )
}

/** The executable, on a machine where it can write only to `work`, which is its working directory. */
export function onReadOnlyRoot(): Program {
  const root = mkdtempSync(join(work, 'root-'))
  return [...UNSHARE, '/bin/sh', '-ec', READ_ONLY_ROOT, 'sh', root, work, executable('x64')]
}

/** Starts a local cluster, whose nodes are further processes of the executable. */
export async function useCluster(name: string, program: Program): Promise<void> {
  await using cluster = new Background(
    [...program, 'cluster', 'start', '--dir', name, '--base-port', '0'],
    BARE,
  )
  const options = { timeoutMs: 300_000, evidence: () => cluster.output }
  await until('the cluster', () => cluster.output.includes('is ready'), options)
  const endpoints = clusterFile(join(work, name)).map(({ clientAddress }) => clientAddress)
  await run(
    [...program, '--endpoints', endpoints.join(), '--timeout', '60s', 'put', 'greeting', 'hello'],
    BARE,
  )
}

/** A running node needs no file of its executable, not even for what it loads on first use. */
export async function replaceExecutable(): Promise<void> {
  const copy = join(mkdtempSync(join(work, 'replaced-')), 'balsa')
  copyFileSync(executable('x64'), copy)
  await using node = await startNode(copy)
  assert.throws(() => writeFileSync(copy, 'overwritten in place'), { code: 'ETXTBSY' })
  writeFileSync(`${copy}.new`, 'another release')
  renameSync(`${copy}.new`, copy)
  for (const path of ['console', 'metrics']) assert.ok((await fetch(`${node.url}/${path}`)).ok, path)
  rmSync(copy)
  await useEtcdApi(node.url)
  await node.balsa('backup', 'replaced.balsa')
  node.child.kill()
  assert.deepEqual(await once(node.child, 'exit'), [0, null], node.output())
}

/** Uses each package that only the executable has inlined. */
export async function useInlinedPackages(): Promise<void> {
  let traces = 0
  await using collector = createServer((request, response) => {
    traces++
    request.resume().on('end', () => response.setHeader('connection', 'close').end())
  }).listen(0, '127.0.0.1')
  await once(collector, 'listening')
  await using node = await startNode(executable('x64'), {
    OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
    OTEL_BSP_SCHEDULE_DELAY: '100',
    BALSA_PEER_TRANSPORT: 'grpc-js',
  })
  await useEtcdApi(node.url)
  assert.match(await describeHealthService(node.env.BALSA_ENDPOINTS!), /HealthCheckRequest/)
  for (const [format, text] of Object.entries({ yaml: 'port: 80', jsonc: '{ "port": 80 } // the default' })) {
    writeFileSync(join(work, `settings.${format}`), text)
    await node.balsa('import', `settings.${format}`, '--prefix', `${format}/`)
    assert.equal(await node.balsa('get', `${format}/port`), '80\n')
  }
  await until('a trace', () => traces > 0, { evidence: node.output })
  await node.balsa('backup', 'inlined.balsa')
  writeFileSync(join(work, 'inlined.zip'), zipOf({ backup: readFileSync(join(work, 'inlined.balsa')) }))
  await node.balsa('restore', 'inlined.zip', '--dir', 'inlined-restored')
}

/** Requests a descriptor through gRPC reflection. */
async function describeHealthService(address: string): Promise<string> {
  const client = new Client(address, credentials.createInsecure())
  const path = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo'
  const stream = client.makeBidiStreamRequest(path, (text: string) => Buffer.from(text), String)
  // Field 4 is `file_containing_symbol`.
  const responses = await stream.end('\x22\x15grpc.health.v1.Health').toArray()
  client.close()
  return responses.join()
}

async function useEtcdApi(url: string): Promise<void> {
  const body = JSON.stringify({ key: btoa('etcd'), value: btoa('hello') })
  const response = await fetch(`${url}/v3/kv/put`, { method: 'POST', body })
  assert.ok(response.ok, await response.text())
}

/**
 * Compares the CPU time of a start with that from files on a disk.
 *
 * @param baseline another `balsa`. Default: that of the Debian package.
 */
export async function compareStartUp(baseline?: string): Promise<void> {
  const programs = [executable('x64'), baseline ?? join(await installPackage(), 'usr/bin/balsa')]
  await using node = await startNode(executable('x64'))
  const measures: Record<string, (program: string) => Promise<number>> = {
    put: (program) => cpuMs([program, 'put', 'greeting', 'hello'], node.env),
    status: (program) => cpuMs([program, 'status'], node.env),
    serve: cpuMsUntilLeader,
  }
  for (const [name, measure] of Object.entries(measures)) {
    const samples = programs.map((): number[] => [])
    for (let i = 0; i < RUNS; i++)
      for (const [j, program] of programs.entries()) samples[j]!.push(await measure(program))
    const [own = 0, other = 0] = samples.map((each) => each.sort((a, b) => a - b)[Math.floor(RUNS / 2)])
    const result = `${name} takes ${own} ms of CPU time, and ${other} ms in the baseline`
    console.log(`  ${result}`)
    assert.ok(own <= other * MAX_CPU_RATIOS[name]!, result)
  }
}

async function cpuMs(program: Program, env: NodeJS.ProcessEnv): Promise<number> {
  const script = 'TIMEFORMAT="%3U %3S"; { time "$@" >/dev/null; } 2>&1'
  const [user, system] = (await run(['/bin/bash', '--norc', '-c', script, 'bash', ...program], env)).split(
    ' ',
  )
  return Math.round(1000 * (Number(user) + Number(system)))
}

async function cpuMsUntilLeader(program: string): Promise<number> {
  const [client, peer] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
  await using node = new Background(serveCommand(program, client!, peer!), BARE)
  await until('a leader', () => node.output.includes('is the leader'), {
    timeoutMs: 120_000,
    evidence: () => node.output,
  })
  // The user and system times, in hundredths of a second.
  const [user, system] = readFileSync(`/proc/${node.child.pid}/stat`, 'utf8').split(' ').slice(13)
  return 10 * (Number(user) + Number(system))
}

function serveCommand(program: string, client: string, peer: string): Program {
  return [
    program,
    'serve',
    '--data',
    mkdtempSync(join(work, 'data-')),
    '--listen',
    client,
    '--peer-listen',
    peer,
  ]
}

async function startNode(program: string, settings: NodeJS.ProcessEnv = {}) {
  const [client, peer] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
  const env = { ...BARE, BALSA_ENDPOINTS: client }
  const balsa = (...args: string[]) => run([executable('x64'), ...args], env)
  const node = new Background(serveCommand(program, client!, peer!), { ...env, ...settings })
  await statusWhen(balsa, () => true).catch(async () => {
    await node[Symbol.asyncDispose]()
    assert.fail(node.output)
  })
  return {
    url: `http://${client}`,
    env,
    balsa,
    child: node.child,
    output: () => node.output,
    [Symbol.asyncDispose]: () => node[Symbol.asyncDispose](),
  }
}
