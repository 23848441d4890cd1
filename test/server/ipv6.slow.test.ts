import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { needs } from '../support/needs.ts'
import { isInstalled, run } from '../support/programs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const pathOf = (file: string): string => fileURLToPath(new URL(`../../${file}`, import.meta.url))
const MAIN = pathOf('dist/cli/main.js')

const UNSHARE = ['--user', '--map-root-user', '--net', '--mount']
const ADD_IPV6 = 'ip link set lo up && ip address add fd00:b::1/128 dev lo nodad'
const NAMESPACE = {
  what: 'IPv6, the ip command, and permission to create a network namespace',
  isMet: await isInstalled('unshare', ...UNSHARE, 'sh', '-c', ADD_IPV6),
}

/** A private network in which nodes can bind to wildcards, with its own /etc/hosts. */
class Network {
  readonly #dir = temporaryDirectory()
  readonly #nodes = new Map<string, ChildProcess>()
  #holder: ChildProcess | undefined
  log = ''

  /** @param setup shell commands that configure the loopback device */
  async open(setup: string, hosts: string): Promise<void> {
    writeFileSync(join(this.#dir, 'hosts'), hosts)
    const script = `${setup} && mount --bind hosts /etc/hosts && echo ready && exec cat`
    this.#holder = spawn('unshare', [...UNSHARE, 'sh', '-c', script], { cwd: this.#dir })
    await once(this.#holder.stdout!, 'data')
  }

  get #enter(): string[] {
    return [`--target=${this.#holder!.pid}`, '--user', '--net', '--mount', '--preserve-credentials']
  }

  run(command: string[], env: Record<string, string> = {}): Promise<string> {
    return run('nsenter', [...this.#enter, ...command], { env })
  }

  balsa(endpoint: string, ...args: string[]): Promise<string> {
    return this.run([process.execPath, MAIN, '--endpoints', endpoint, '--timeout', '25s', ...args])
  }

  /** Starts node `n<number>` on the wildcard, with ports 700<number>, 800<number> and 900<number>. */
  serve(number: number, ...flags: string[]): void {
    const id = `n${number}`
    const ports = [`--listen=[::]:700${number}`, `--peer-listen=[::]:800${number}`]
    const own = [`--id=${id}`, `--data=${join(this.#dir, id)}`, `--health-listen=[::]:900${number}`]
    const common = ['--min-free-bytes=0', '--audit=on', '--insecure', '--bootstrap']
    const command = [process.execPath, MAIN, 'serve', ...ports, ...own, ...common, ...flags]
    const node = spawn('nsenter', [...this.#enter, ...command])
    for (const output of [node.stdout, node.stderr]) output.on('data', (text) => (this.log += String(text)))
    this.#nodes.set(id, node)
  }

  /** Waits until the image's health check passes with these variables. */
  async healthy(env: Record<string, string>): Promise<void> {
    const check = () => this.run([pathOf('docker/ready.sh')], env).catch(() => undefined)
    await until('the health check', check, { evidence: () => `\n${this.log}` })
  }

  async close(): Promise<void> {
    const running = [...this.#nodes.values(), this.#holder!].filter(({ exitCode }) => exitCode === null)
    for (const each of running) each.kill('SIGKILL')
    await Promise.all(running.map((each) => once(each, 'exit')))
  }
}

describe('nodes on [::], with names that resolve only to IPv6', needs(NAMESPACE), () => {
  const network = new Network()
  const json = async <T>(endpoint: string, ...args: string[]): Promise<T> =>
    JSON.parse(await network.balsa(endpoint, ...args, '--json')) as T

  before(async () => {
    // With this setting, a socket accepts IPv4 only if it asks to.
    const ipv6Only = 'echo 1 >/proc/sys/net/ipv6/bindv6only'
    const setup = `${ADD_IPV6} && ip address add 192.0.2.7/32 dev lo && ${ipv6Only}`
    await network.open(setup, 'fd00:b::1 n1 n2 n3\n')
    for (const number of [1, 2]) network.serve(number, '--peers=n1=n1:8001,n2=[fd00:b::1]:8002')
    network.serve(3, '--join=n1:7001', '--peer-advertise=n3:8003')
    await network.healthy({ BALSA_LISTEN: '[::]:7003' })
  })
  after(() => network.close())

  it('form a cluster, and advertise the host of their peer address', async () => {
    const members = await network.balsa('n2:7002', 'members')
    assert.match(members, /n1:7001.*n1:8001.*\[fd00:b::1\]:7002.*\[fd00:b::1\]:8002.*n3:7003.*n3:8003/s)
    assert.doesNotMatch(await network.balsa('n3:7003', 'status', '--json'), /\[::\]|0\.0\.0\.0/)
  })

  it('refuse a wildcard as the address of a member', async () => {
    for (const change of [
      ['add', 'n4', '--peer-address=[::]:8004'],
      ['update', 'n3', '--client-address=0.0.0.0:7003'],
    ]) {
      await assert.rejects(network.balsa('n2:7002', 'members', ...change), /exit code 2\n.*wildcard address/)
    }
  })

  it('pass the health check on both ports and in both families', async () => {
    for (const host of ['[::]', '[fd00:b::1]', '192.0.2.7']) {
      await network.healthy({ BALSA_LISTEN: `${host}:7002` })
      await network.healthy({ BALSA_LISTEN: '[::]:1', BALSA_HEALTH_LISTEN: `${host}:9002` })
    }
  })

  it('serve the library', async () => {
    const program = `
      const { BalsaClient } = await import(${JSON.stringify(pathOf('dist/client/client.js'))})
      const client = new BalsaClient({ endpoints: ['n3:7003'], timeoutMs: 25_000 })
      await client.put('library', 'over IPv6')
      await client.close()`
    await network.run([process.execPath, '--input-type=module', '--eval', program])
    assert.match(await network.balsa('[::1]:7001', 'get', 'library'), /^over IPv6/)
  })

  it('show IPv4 clients by their plain address, and know that they are on this machine', async () => {
    for (const [endpoint, own] of [
      ['192.0.2.7:7001', /^192\.0\.2\.7:\d+$/],
      ['n1:7001', /^\[fd00:b::1\]:\d+$/],
    ] as const) {
      const { clients } = await json<{ clients: { address: string }[] }>(endpoint, 'clients')
      assert.ok(clients.some(({ address }) => own.test(address)))
      // Without access control, only a client on the node's machine may do this.
      await assert.rejects(network.balsa(endpoint, 'clients', 'kill', 'n1-99999'), /is not connected/)
    }
  })

  it('use the plain IPv4 address for rate limits and in the audit log', async () => {
    await network.balsa('n1:7001', 'rate-limit', 'set', '192.0.2.7', '--requests=1', '--log-only')
    const program = `
      const put = { method: 'POST', body: JSON.stringify({ key: 'YQ==', value: 'Yg==' }) }
      for (let i = 0; i < 20; i++) await fetch('http://192.0.2.7:7001/v3/kv/put', put)`
    await network.run([process.execPath, '--input-type=module', '--eval', program])
    await until('the warning', () => /"subject":"192\.0\.2\.7".*exceeds its rate limit/.test(network.log))
    await until('the audit log', () => /^(?=.*"audit":true).*"address":"192\.0\.2\.7:\d+"/m.test(network.log))
    assert.doesNotMatch(network.log, /::ffff:/)
  })
})

describe("a node with the image's settings, where IPv6 is turned off", needs(NAMESPACE), () => {
  const network = new Network()
  after(() => network.close())

  it('serves IPv4 and passes the health check', async () => {
    await network.open('echo 1 >/proc/sys/net/ipv6/conf/lo/disable_ipv6 && ip link set lo up', '')
    const [, listen] = /BALSA_LISTEN=(\S+)/.exec(readFileSync(pathOf('Dockerfile'), 'utf8'))!
    assert.equal(listen, '[::]:7001')
    network.serve(1, '--peers=n1=127.0.0.1:8001')
    await network.healthy({ BALSA_LISTEN: listen })
    await network.healthy({ BALSA_LISTEN: listen, BALSA_HEALTH_LISTEN: '[::]:9001' })
    assert.match(await network.balsa('127.0.0.1:7001', 'put', 'a', 'b'), /OK|revision/)
  })
})
