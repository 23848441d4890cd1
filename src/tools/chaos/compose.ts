import { spawn } from 'node:child_process'
import type { ChaosTarget, FaultKind, Slowness } from './target.ts'
import { FaultsError } from './faults-error.ts'

/** The service that has all disks, at `/disks/<node>`, and can fill them: see docker/compose.chaos.yaml. */
const DISKS = 'disks'
const FILLER = '.chaos-fill'

/** A disk with more free space than this is not filled, because it may be the machine's own disk. In KiB. */
const LARGEST_FILL_KIB = 4 * 1024 * 1024

/** A node that has not stopped after this time is killed, in seconds. */
const STOP_GRACE_S = '20'

/** The requirement of a fault that not every project meets. */
const NEEDS: Readonly<Partial<Record<FaultKind, string>>> = {
  cut: 'Linux, a local Docker engine, and root or passwordless sudo',
  slow: 'Linux with netem (sch_netem), a local Docker engine, and root or passwordless sudo',
  disk: 'the `disks` service from docker/compose.chaos.yaml',
}

/** Number of attempts to pause a container. */
const PAUSE_TRIES = 8

/**
 * Opens a running compose project. The engine kills and pauses nodes. iptables cuts links in the network of the
 * receiving container, which needs root on the engine's own machine. The kernel's netem makes links slow. The service
 * `disks` fills disks. `supports` has only the faults that are possible here. Rejects with a FaultsError if no engine
 * answers, or if the project has no nodes or does not publish their ports.
 */
export async function openComposeTarget(options: ComposeOptions): Promise<ChaosTarget> {
  const project = await ComposeProject.open(options)
  const nodes = await project.nodes()
  const links = new ComposeLinks(project)
  const supports = new Set<FaultKind>(['kill', 'stop', 'pause'])
  const pids = nodes.map(({ pid }) => pid).filter((pid) => pid > 0)
  const probed = pids[0] === undefined ? { cut: false, slow: false } : await links.probe(pids[0])
  if (probed.cut) supports.add('cut')
  if (probed.slow) supports.add('slow')
  if (await project.isRunning(DISKS)) supports.add('disk')
  // Faults left behind by an interrupted run would spoil this one.
  if (probed.cut) await links.clearLeftovers(pids)
  if (supports.has('disk')) await project.compose('exec', '-T', DISKS, 'sh', '-c', `rm -f /disks/*/${FILLER}`)
  return new ComposeTarget(project, links, nodes, supports)
}

class ComposeTarget implements ChaosTarget {
  readonly nodes: readonly string[]
  readonly endpoints: ReadonlyMap<string, string>
  readonly supports: ReadonlySet<FaultKind>
  readonly #project: ComposeProject
  readonly #links: ComposeLinks
  readonly #full = new Set<string>()

  constructor(
    project: ComposeProject,
    links: ComposeLinks,
    nodes: readonly NodeContainer[],
    supports: ReadonlySet<FaultKind>,
  ) {
    this.#project = project
    this.#links = links
    this.nodes = Object.freeze(nodes.map(({ id }) => id))
    this.endpoints = new Map(
      nodes.map(({ id, published }) => {
        if (published === undefined) throw new FaultsError(`the client port of ${id} is not published`)
        return [id, published]
      }),
    )
    this.supports = supports
  }

  async kill(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'exited') return
    // The node ended by itself and has no process now, but the engine is about to restart it.
    if (state === 'restarting') await this.#project.docker('stop', '--time', '0', container)
    else await this.#project.docker('kill', '--signal', 'KILL', container)
  }

  async stop(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'paused') await this.#project.docker('unpause', container)
    await this.#project.docker('stop', '--time', STOP_GRACE_S, container)
  }

  async start(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'running' || state === 'paused') return
    // The engine waits up to a minute between restarts. This starts the container at once.
    if (state === 'restarting') await this.#project.docker('stop', '--time', '0', container)
    await this.#project.docker('start', container)
    await this.#links.apply()
  }

  async pause(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'paused') return
    for (let left = PAUSE_TRIES; ; left--) {
      try {
        await this.#project.docker('pause', container)
        return
      } catch (error) {
        // On a busy machine the freezer may not catch every thread in time ("unable to freeze"). Trying again helps.
        if (left <= 1 || !/unable to freeze/.test(String(error))) throw error
      }
    }
  }

  async resume(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'paused') await this.#project.docker('unpause', container)
  }

  async cut(from: string, to: string): Promise<void> {
    this.#need('cut')
    await Promise.all([this.#find(from), this.#find(to)])
    await this.#links.cut(from, to)
  }

  async slow(id: string, how: Slowness): Promise<void> {
    // iptables can lose packets. A delay and a limited bandwidth need a kernel with netem.
    this.#need(how.delayMs > 0 || how.mbitPerSecond !== undefined ? 'slow' : 'cut')
    await this.#find(id)
    await this.#links.slow(id, how)
  }

  async fillDisk(id: string): Promise<void> {
    this.#need('disk')
    const free = Number(await this.#onDisk(id, 'df --output=avail -k "$1" | tail -n 1'))
    if (!(free <= LARGEST_FILL_KIB))
      throw new FaultsError(`the disk of ${id} has ${free} KiB free, which is too much to fill`)
    this.#full.add(id)
    // This ends with "no space left", as intended.
    await this.#onDisk(id, `cat /dev/zero 2>/dev/null >"$1/${FILLER}" || true`)
  }

  async log(id: string, sinceMs: number): Promise<string> {
    const { container } = await this.#find(id)
    return this.#project.docker('logs', '--since', new Date(sinceMs).toISOString(), container)
  }

  async heal(): Promise<void> {
    const freed = [...this.#full].map(async (id) => {
      await this.#onDisk(id, `rm -f "$1/${FILLER}"`)
      this.#full.delete(id)
    })
    await Promise.all([...freed, this.#links.clear()])
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.heal()
  }

  #need(kind: FaultKind): void {
    if (!this.supports.has(kind)) {
      throw new FaultsError(`fault "${kind}" is not available: it requires ${NEEDS[kind]}`)
    }
  }

  /** Runs a shell script that gets the path of the node's disk as `$1`. */
  #onDisk(id: string, script: string): Promise<string> {
    return this.#project.compose('exec', '-T', DISKS, 'sh', '-c', script, 'sh', `/disks/${id}`)
  }

  async #find(id: string): Promise<NodeContainer> {
    const node = (await this.#project.nodes()).find((node) => node.id === id)
    if (!node) throw new FaultsError(`no node ${id} in the project`)
    return node
  }
}

/** A running compose project, as `docker compose` takes it. */
export interface ComposeOptions {
  /** Compose files. Later files override earlier ones. */
  readonly files: readonly string[]
  /** The project's name. Default: the name in the last file that has one. */
  readonly project?: string
  /** Default: this machine's programs. */
  readonly run?: RunCommand
}

/** The current state of a node's container. */
interface NodeContainer {
  readonly id: string
  /** The container's id. */
  readonly container: string
  /** `running`, `paused`, `restarting`, `exited`, … */
  readonly state: string
  /** The process id on the engine's machine, 0 if none is running. It changes with every start. */
  readonly pid: number
  /** The exit code of the last process. */
  readonly exitCode: number
  /** Its addresses in the project's networks. They may change with every start. */
  readonly addresses: readonly string[]
  /** The `host:port` on this machine at which its client port is published. */
  readonly published: string | undefined
}

interface Inspected {
  readonly Id: string
  readonly State: { readonly Status: string; readonly Pid: number; readonly ExitCode: number }
  readonly Config: { readonly Labels: Readonly<Record<string, string>>; readonly Env: readonly string[] }
  readonly NetworkSettings: {
    readonly Networks: Readonly<Record<string, { readonly IPAddress: string }>>
  }
  readonly HostConfig: {
    readonly PortBindings: Readonly<Record<string, readonly { HostIp: string; HostPort: string }[]>> | null
  }
}

const SERVICE = 'com.docker.compose.service'

/** The containers of a project. Those with a `BALSA_ID` in their environment are nodes. */
class ComposeProject {
  readonly #base: readonly string[]
  readonly #run: RunCommand
  #containers: readonly string[] = []

  private constructor({ files, project, run = runCommand }: ComposeOptions) {
    const named = project === undefined ? [] : ['--project-name', project]
    this.#base = ['compose', ...files.flatMap((file) => ['--file', file]), ...named]
    this.#run = run
  }

  /** Finds the project's containers, once. Rejects with a FaultsError if there are none. */
  static async open(options: ComposeOptions): Promise<ComposeProject> {
    const project = new ComposeProject(options)
    const listed = await project.compose('ps', '--all', '--quiet')
    project.#containers = listed.split('\n').filter((id) => id !== '')
    if (project.#containers.length === 0) {
      throw new FaultsError(
        'the project has no containers: start it with `docker compose up --detach --wait`',
      )
    }
    return project
  }

  /** Runs `docker compose` on the project. Rejects with a FaultsError. */
  compose(...args: string[]): Promise<string> {
    return this.#run('docker', [...this.#base, ...args])
  }

  /** Runs `docker`. Rejects with a FaultsError. */
  docker(...args: string[]): Promise<string> {
    return this.#run('docker', args)
  }

  /** Runs a program in the network of a process. This needs root, so it uses `sudo` if necessary. */
  inNetworkOf(pid: number, program: string, args: readonly string[], input?: string): Promise<string> {
    const inside = ['nsenter', '--target', String(pid), '--net', program, ...args]
    const [first = '', ...rest] = process.getuid?.() === 0 ? inside : ['sudo', '--non-interactive', ...inside]
    return this.#run(first, rest, input)
  }

  /** All nodes, running or not, sorted by id. Rejects with a FaultsError if there are none. */
  async nodes(): Promise<NodeContainer[]> {
    const said = await this.docker('inspect', '--type', 'container', ...this.#containers)
    const nodes = (JSON.parse(said) as Inspected[]).flatMap((container) => nodeOf(container) ?? [])
    if (nodes.length === 0) throw new FaultsError('no container in the project sets BALSA_ID')
    return nodes.sort((one, other) => one.id.localeCompare(other.id, 'en', { numeric: true }))
  }

  /** True if a service of this name is running. */
  async isRunning(service: string): Promise<boolean> {
    return (await this.compose('ps', '--services', '--status', 'running')).split('\n').includes(service)
  }
}

function nodeOf({ Id, State, Config, NetworkSettings, HostConfig }: Inspected): NodeContainer | undefined {
  const id = valueIn(Config.Env, 'BALSA_ID')
  if (id === undefined || Config.Labels[SERVICE] === undefined) return undefined
  const port = (valueIn(Config.Env, 'BALSA_LISTEN') ?? '').split(':').at(-1)
  const [binding] = HostConfig.PortBindings?.[`${port}/tcp`] ?? []
  return {
    id,
    container: Id,
    state: State.Status,
    pid: State.Pid,
    exitCode: State.ExitCode,
    addresses: Object.values(NetworkSettings.Networks)
      .map(({ IPAddress }) => IPAddress)
      .filter((address) => address !== ''),
    published: binding ? `${binding.HostIp || '127.0.0.1'}:${binding.HostPort}` : undefined,
  }
}

function valueIn(env: readonly string[], name: string): string | undefined {
  return env.find((line) => line.startsWith(`${name}=`))?.slice(name.length + 1)
}

/**
 * Runs a program to its end. Resolves with its standard output. Rejects with a FaultsError that has its error output.
 */
export type RunCommand = (program: string, args: readonly string[], input?: string) => Promise<string>

/** Runs programs on this machine. */
const runCommand: RunCommand = (program, args, input = '') =>
  new Promise((resolve, reject) => {
    const child = spawn(program, [...args], { stdio: 'pipe' })
    const out: Buffer[] = []
    const said: Buffer[] = []
    child.stdout.on('data', (chunk: Buffer) => out.push(chunk))
    child.stderr.on('data', (chunk: Buffer) => said.push(chunk))
    const failed = (why: string) => reject(new FaultsError(`${[program, ...args].join(' ')}: ${why}`))
    child.on('error', (error) => failed(error.message))
    child.on('close', (code, signal) => {
      if (code === 0) return resolve(Buffer.concat(out).toString())
      const words = Buffer.concat(said).toString().trim()
      failed(words === '' ? `exited with ${signal ?? code}` : words)
    })
    // A program may end without reading its input. Then its exit code counts, not the broken pipe.
    child.stdin.on('error', () => {})
    child.stdin.end(input)
  })

/** The rules that were written into a node's network. */
interface Written {
  /** The process that had the network. After a restart the node has a new network without the rules. */
  readonly pid: number
  readonly delayed: boolean
}

/** Keeps the link faults between nodes, and writes them into the networks of the containers. */
class ComposeLinks {
  readonly #project: ComposeProject
  readonly #cuts = new Map<string, Set<string>>()
  readonly #slow = new Map<string, Slowness>()
  readonly #written = new Map<string, Written>()
  #current: Promise<void> = Promise.resolve()
  #waiting: Promise<void> | undefined

  constructor(project: ComposeProject) {
    this.#project = project
  }

  /** Finds out whether rules can be written in a node's network, and whether its kernel can delay packets. */
  async probe(pid: number): Promise<{ cut: boolean; slow: boolean }> {
    const works = async (program: string, args: readonly string[]) => {
      try {
        await this.#project.inNetworkOf(pid, program, args)
        return true
      } catch {
        return false
      }
    }
    const cut = await works('iptables', ['--wait', '-S', 'INPUT'])
    const slow = cut && (await works('tc', PROBE_DELAY)) && (await works('tc', UNPROBE_DELAY))
    return { cut, slow }
  }

  /** Removes the rules that an interrupted run has left behind. */
  async clearLeftovers(pids: readonly number[]): Promise<void> {
    await Promise.all(pids.map((pid) => this.#project.inNetworkOf(pid, 'sh', ['-c', CLEAR])))
  }

  /** Drops everything that `from` sends to `to`. */
  cut(from: string, to: string): Promise<void> {
    const heard = this.#cuts.get(to) ?? new Set()
    this.#cuts.set(to, heard.add(from))
    return this.apply()
  }

  /** Delays packets to and from the node, or loses some of them. */
  slow(id: string, how: Slowness): Promise<void> {
    this.#slow.set(id, how)
    return this.apply()
  }

  /** Removes all link faults. */
  clear(): Promise<void> {
    this.#cuts.clear()
    this.#slow.clear()
    return this.apply()
  }

  /**
   * Writes the faults into the networks of all running nodes. It must also be called after a node starts, because the
   * node then has a new process, network and address. Calls during a running one are combined into one call after it.
   */
  apply(): Promise<void> {
    this.#waiting ??= this.#current.then(async () => {
      this.#waiting = undefined
      await this.#write()
    })
    this.#current = this.#waiting.catch(() => {})
    return this.#waiting
  }

  async #write(): Promise<void> {
    if (this.#cuts.size === 0 && this.#slow.size === 0 && this.#written.size === 0) return
    const nodes = await this.#project.nodes()
    await Promise.all(nodes.filter(({ pid }) => pid > 0).map((node) => this.#writeOne(node, nodes)))
  }

  async #writeOne({ id, pid }: NodeContainer, nodes: readonly NodeContainer[]): Promise<void> {
    const others = nodes.filter((other) => other.id !== id)
    const heard = others
      .map((other) => ({ addresses: other.addresses, loss: this.#loss(other.id, id) }))
      .filter(({ loss }) => loss > 0)
    const sent = others
      .map((other) => ({ addresses: other.addresses, ...this.#pace(other.id, id) }))
      .filter(({ delayMs, mbitPerSecond }) => delayMs > 0 || mbitPerSecond < Infinity)
    const before = this.#written.get(id)
    const same = before?.pid === pid
    // This network has no rules, and needs none.
    if (!same && heard.length === 0 && sent.length === 0) return void this.#written.delete(id)
    const inside = (program: string, args: readonly string[], input?: string) =>
      this.#project.inNetworkOf(pid, program, args, input)
    await inside('iptables-restore', ['--noflush', '--wait'], lossInput(heard))
    if (!same) await inside('sh', ['-c', ENTER_CHAIN])
    if (same && before.delayed) await inside('tc', NO_DELAY)
    this.#written.set(id, { pid, delayed: sent.length > 0 })
    if (sent.length > 0) await inside('tc', ['-batch', '-'], delayInput(sent))
  }

  #loss(from: string, to: string): number {
    if (this.#cuts.get(to)?.has(from)) return 1
    const arrives = [from, to].map((id) => 1 - (this.#slow.get(id)?.lossRate ?? 0))
    return 1 - arrives[0]! * arrives[1]!
  }

  #pace(from: string, to: string): { delayMs: number; mbitPerSecond: number } {
    const ends = [from, to].map((id) => this.#slow.get(id))
    return {
      delayMs: ends.reduce((sum, end) => sum + (end?.delayMs ?? 0), 0),
      mbitPerSecond: Math.min(...ends.map((end) => end?.mbitPerSecond ?? Infinity)),
    }
  }
}

/** The loss of packets that a node receives from another one. */
interface HeardFrom {
  /** The addresses of the sender. */
  readonly addresses: readonly string[]
  /** The share of packets that are lost, from 0 to 1. With 1, nothing arrives. */
  readonly loss: number
}

/** The delay and bandwidth of packets that a node sends to another one. */
interface SentTo {
  readonly addresses: readonly string[]
  readonly delayMs: number
  /** Infinity means no limit. */
  readonly mbitPerSecond: number
}

/** The iptables chain in a node's network that has all rules for faults, and no other rules. */
const CHAIN = 'BALSA-CHAOS'

/** The size of the queue before a slow link: QUEUE_MS milliseconds of its bandwidth, but at least LEAST_PACKETS. */
const QUEUE_MS = 200
const LEAST_PACKETS = 10
const PACKET_BYTES = 1500

/** The engine's name for the network device of a container. */
const DEVICE = 'eth0'

/** The first bands of `prio` carry all traffic that no filter selects: everything that is not for a slow link. */
const PLAIN_BANDS = 3

/**
 * The input for `iptables-restore --noflush`. It replaces all rules of our chain in one step. The rules drop only
 * packets from other nodes, so clients can still reach the published port.
 */
function lossInput(faults: readonly HeardFrom[]): string {
  const rules = faults.flatMap(({ addresses, loss }) =>
    addresses.map((address) => {
      const chance =
        loss >= 1 ? [] : ['-m', 'statistic', '--mode', 'random', '--probability', loss.toFixed(4)]
      return ['-A', CHAIN, '-s', address, ...chance, '-j', 'DROP'].join(' ')
    }),
  )
  return ['*filter', `:${CHAIN} - [0:0]`, ...rules, 'COMMIT', ''].join('\n')
}

/** The input for `tc -batch -`, for a device without our queue: a band for each delay, and filters that fill it. */
function delayInput(faults: readonly SentTo[]): string {
  const bands = faults.map(({ addresses, delayMs, mbitPerSecond }, i) => {
    const band = PLAIN_BANDS + 1 + i
    return [
      `qdisc add dev ${DEVICE} parent 1:${band} handle ${band}0: netem delay ${delayMs}ms ${widthOf(delayMs, mbitPerSecond)}`,
      ...addresses.map(
        (address) =>
          `filter add dev ${DEVICE} parent 1: protocol ip prio 1 u32 match ip dst ${address}/32 flowid 1:${band}`,
      ),
    ]
  })
  const root = `qdisc add dev ${DEVICE} root handle 1: prio bands ${PLAIN_BANDS + faults.length}`
  return [root, ...bands.flat(), ''].join('\n')
}

/** The limits of a link. A slow link has room for the packets on their way and a router's queue, others for 10000. */
function widthOf(delayMs: number, mbitPerSecond: number): string {
  if (mbitPerSecond === Infinity) return 'limit 10000'
  const packets = Math.ceil((mbitPerSecond * 125 * (delayMs + QUEUE_MS)) / PACKET_BYTES)
  return `rate ${Math.round(mbitPerSecond * 1000)}kbit limit ${Math.max(packets, LEAST_PACKETS)}`
}

/** Arguments for `tc` that remove all our queues. */
const NO_DELAY: readonly string[] = Object.freeze(['qdisc', 'del', 'dev', DEVICE, 'root'])

/** Arguments for `tc` that test whether this kernel can delay packets. They use `lo`, which has no node's traffic. */
const PROBE_DELAY: readonly string[] = Object.freeze('qdisc add dev lo root netem delay 0ms'.split(' '))

/** Arguments for `tc` that undo PROBE_DELAY. */
const UNPROBE_DELAY: readonly string[] = Object.freeze('qdisc del dev lo root'.split(' '))

/** For `sh -c`: sends incoming packets through our chain, unless that is already the case. */
const ENTER_CHAIN = `iptables --wait -C INPUT -j ${CHAIN} 2>/dev/null || iptables --wait -I INPUT -j ${CHAIN}`

/** For `sh -c`: removes all our rules and queues. Succeeds even if there are none. */
const CLEAR = `iptables --wait -F ${CHAIN} 2>/dev/null; tc ${NO_DELAY.join(' ')} 2>/dev/null; true`
