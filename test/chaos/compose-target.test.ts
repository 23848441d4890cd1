import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { FaultsError } from '../../src/tools/chaos/faults-error.ts'
import type { RunCommand } from '../../src/tools/chaos/compose/project.ts'
import { openComposeTarget } from '../../src/tools/chaos/compose/target.ts'

interface FakeContainer {
  state: string
  pid: number
  address: string
}

/** A fake engine that records commands, containers and the input of commands that write rules. */
class FakeEngine {
  readonly containers = new Map<string, FakeContainer>()
  readonly commands: string[] = []
  /** The last rules written to each process's network namespace, by PID. */
  readonly rules = new Map<number, string>()
  readonly queues = new Map<number, string>()
  /** Programs that are not installed or lack kernel support. */
  readonly missing = new Set<string>()
  published = true
  services = ['n1', 'n2', 'n3', 'disks']
  freeKib = '100000'
  /** The number of pause attempts that will still fail, as happens on a busy machine. */
  unfreezable = 0
  /** The PIDs of processes that have exited, although the engine still reports them. */
  readonly exited = new Set<number>()
  #next = 100

  constructor() {
    for (const [i, id] of ['n1', 'n2', 'n3'].entries()) {
      this.containers.set(`c-${id}`, { state: 'running', pid: this.#next++, address: `10.0.0.${i + 1}` })
    }
  }

  readonly run: RunCommand = async (program, args, input) => {
    const words = [program, ...args].filter((word) => !['sudo', '--non-interactive'].includes(word))
    this.commands.push(words.join(' '))
    if (words[0] === 'nsenter') return this.#inside(Number(words[2]), words.slice(4), input ?? '')
    if (words[1] === 'compose') return this.#compose(words)
    if (words[1] === 'inspect') return JSON.stringify(words.slice(4).map((id) => this.#inspect(id)))
    if (words[1] === 'pause' && this.unfreezable-- > 0) throw new FaultsError('unable to freeze: unknown')
    if (words[1] === 'logs') return `${words.slice(2).join(' ')}\n`
    const container = this.containers.get(words.at(-1)!)
    assert.ok(container, `no container ${words.at(-1)}`)
    if (words[1] === 'kill' && this.exited.has(container.pid))
      throw new FaultsError('container is not running')
    const states: Record<string, string> = { kill: 'exited', stop: 'exited', pause: 'paused' }
    container.state = states[words[1]!] ?? 'running'
    if (container.state === 'exited') container.pid = 0
    if (words[1] === 'start') container.pid = this.#next++
    return ''
  }

  #compose(words: string[]): string {
    if (words.includes('--services')) return this.services.join('\n')
    if (words.includes('ps')) return [...this.containers.keys()].join('\n')
    return words.some((word) => word.startsWith('df')) ? this.freeKib : ''
  }

  #inside(pid: number, [program = '', ...args]: string[], input: string): string {
    if (this.exited.has(pid))
      throw new FaultsError(`nsenter: cannot open /proc/${pid}/ns/net: No such file or directory`)
    if (this.missing.has(program)) throw new FaultsError(`${program} is not there`)
    if (program === 'iptables-restore') this.rules.set(pid, input)
    if (program === 'tc' && args[0] === '-batch') this.queues.set(pid, input)
    if (program === 'tc' && args.includes('eth0')) this.queues.delete(pid)
    return ''
  }

  #inspect(id: string): unknown {
    const { state, pid, address } = this.containers.get(id)!
    const node = id.slice(2)
    return {
      Id: id,
      State: { Status: state, Pid: pid, ExitCode: 0 },
      Config: {
        Labels: { 'com.docker.compose.service': node },
        Env: [`BALSA_ID=${node}`, 'BALSA_LISTEN=[::]:7001'],
      },
      NetworkSettings: { Networks: { default: { IPAddress: address } } },
      HostConfig: {
        PortBindings: this.published ? { '7001/tcp': [{ HostIp: '', HostPort: `1700${node[1]}` }] } : null,
      },
    }
  }

  rulesOf(id: string): string[] {
    const text = this.rules.get(this.containers.get(`c-${id}`)!.pid) ?? ''
    return text.split('\n').filter((line) => line.startsWith('-A'))
  }
}

const open = (engine: FakeEngine) => openComposeTarget({ files: ['a.yaml'], run: engine.run })

describe('a Compose project as a target', () => {
  it('discovers its nodes and their published ports', async () => {
    const target = await open(new FakeEngine())
    assert.deepEqual(target.nodes, ['n1', 'n2', 'n3'])
    assert.deepEqual(
      [...target.endpoints.values()],
      ['127.0.0.1:17001', '127.0.0.1:17002', '127.0.0.1:17003'],
    )
    assert.deepEqual([...target.supports].sort(), ['cut', 'disk', 'kill', 'pause', 'slow', 'stop'])
  })

  it('refuses a project whose ports are not published', async () => {
    const engine = new FakeEngine()
    engine.published = false
    await assert.rejects(open(engine), /client port of n1 is not published/)
  })

  it("reads a node's logs since a given time", async () => {
    const target = await open(new FakeEngine())
    assert.equal(await target.log('n2', Date.UTC(2026, 0, 2)), '--since 2026-01-02T00:00:00.000Z c-n2\n')
  })

  it("cuts a link in one direction, in the receiver's network", async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    await target.cut('n1', 'n2')
    assert.deepEqual(engine.rulesOf('n2'), ['-A BALSA-CHAOS -s 10.0.0.1 -j DROP'])
    assert.deepEqual(engine.rulesOf('n1'), [])
    await target.heal()
    assert.deepEqual(engine.rulesOf('n2'), [])
  })

  it('reapplies cuts in the new network of a restarted node', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    await target.cut('n1', 'n2')
    await target.kill('n2')
    await target.kill('n1')
    await target.start('n2')
    engine.containers.get('c-n1')!.address = '10.0.0.9'
    await target.start('n1')
    assert.deepEqual(engine.rulesOf('n2'), ['-A BALSA-CHAOS -s 10.0.0.9 -j DROP'])
  })

  it('cuts, heals and kills although a node has just exited', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    await target.cut('n1', 'n2')
    engine.exited.add(engine.containers.get('c-n2')!.pid)
    await target.cut('n1', 'n3')
    assert.equal(engine.rulesOf('n3').length, 1)
    await target.heal()
    assert.deepEqual(engine.rulesOf('n3'), [])
    await (await open(engine)).kill('n2')
    assert.equal(engine.containers.get('c-n2')!.state, 'exited')
  })

  it('fails if it cannot change the rules of a running node', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    engine.missing.add('iptables-restore')
    await assert.rejects(target.cut('n1', 'n2'), /iptables-restore is not there/)
  })

  it('batches concurrent requests into one write', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    await Promise.all([target.cut('n1', 'n2'), target.cut('n3', 'n2'), target.cut('n2', 'n1')])
    assert.equal(engine.rulesOf('n2').length, 2)
    const written = engine.commands.filter((command) => command.includes('iptables-restore'))
    assert.ok(written.length <= 5, `${written.length} times`)
  })

  it('drops and delays packets in both directions', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    await target.slow('n1', { delayMs: 20, lossRate: 0.25 })
    assert.match(
      engine.rulesOf('n1').join('\n'),
      /-s 10\.0\.0\.2 -m statistic .*--probability 0\.2500 -j DROP/,
    )
    assert.match(engine.rulesOf('n2').join('\n'), /-s 10\.0\.0\.1 .*0\.2500/)
    assert.doesNotMatch(engine.rulesOf('n2').join('\n'), /10\.0\.0\.3/)
    const { pid } = engine.containers.get('c-n2')!
    assert.match(engine.queues.get(pid)!, /netem delay 20ms limit 10000\n.*dst 10\.0\.0\.1\/32/)
    await target.slow('n2', { delayMs: 0, lossRate: 0, mbitPerSecond: 2.4 })
    assert.match(
      engine.queues.get(pid)!,
      /netem delay 20ms rate 2400kbit limit 44\n.*\n.*netem delay 0ms rate 2400kbit limit 40\n/,
    )
    await target.heal()
    assert.equal(engine.queues.size, 0)
  })

  it('does not offer faults that the machine does not support', async () => {
    const engine = new FakeEngine()
    engine.missing.add('tc')
    engine.services = ['n1', 'n2', 'n3']
    const target = await open(engine)
    assert.deepEqual([...target.supports].sort(), ['cut', 'kill', 'pause', 'stop'])
    await assert.rejects(target.slow('n1', { delayMs: 20, lossRate: 0 }), FaultsError)
    await assert.rejects(target.fillDisk('n1'), FaultsError)
  })

  it('fills only small disks', async () => {
    const engine = new FakeEngine()
    engine.freeKib = String(50 * 1024 * 1024)
    const target = await open(engine)
    await assert.rejects(target.fillDisk('n1'), /too much to fill/)
    assert.ok(!engine.commands.some((command) => command.includes('/dev/zero')))
  })

  it('frees the space again', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    await target.fillDisk('n2')
    assert.match(engine.commands.at(-1)!, /\/dev\/zero.*\/disks\/n2$/)
    engine.commands.length = 0
    await target.heal()
    assert.match(engine.commands[0]!, /rm -f.*\/disks\/n2$/)
  })

  it('treats an action that is already done as a success', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    await target.start('n1')
    await target.resume('n1')
    await target.kill('n1')
    engine.commands.length = 0
    await target.kill('n1')
    assert.ok(!engine.commands.some((command) => /^docker kill/.test(command)))
  })

  it('retries a pause that did not freeze every thread', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    engine.unfreezable = 3
    await target.pause('n1')
    assert.equal(engine.containers.get('c-n1')!.state, 'paused')
    engine.unfreezable = 100
    await assert.rejects(target.pause('n2'), /unable to freeze/)
  })

  it('does not wait for the engine when a node exited on its own', async () => {
    const engine = new FakeEngine()
    const target = await open(engine)
    Object.assign(engine.containers.get('c-n1')!, { state: 'restarting', pid: 0 })
    await target.start('n1')
    assert.equal(engine.containers.get('c-n1')!.state, 'running')
    assert.match(engine.commands.slice(-2).join('\n'), /docker stop.*\n?.*docker start/)
  })
})
