import { spawn } from 'node:child_process'
import type { ChaosTarget, FaultKind, Slowness } from './target.ts'
import { FaultsError } from './faults-error.ts'

/** The service that mounts every node's disk at `/disks/<node>` and can fill it. See docker/compose.chaos.yaml. */
const DISKS_SERVICE = 'disks'
const FILL_FILE = '.chaos-fill'

/** A disk with more free space than this is never filled, because it may be the host's own disk. */
const MAX_FILL_KIB = 4 * 1024 * 1024

/** Seconds to wait for a node to stop before killing it. */
const STOP_GRACE_S = '20'

/** Prerequisites of the faults that are not available everywhere. */
const REQUIREMENTS: Readonly<Partial<Record<FaultKind, string>>> = {
  cut: 'Linux, a local Docker engine, and root or passwordless sudo',
  slow: 'Linux with netem (sch_netem), a local Docker engine, and root or passwordless sudo',
  disk: 'the `disks` service from docker/compose.chaos.yaml',
}

const MAX_PAUSE_ATTEMPTS = 8

/**
 * Opens a running Compose project. Docker kills and pauses nodes. iptables cuts links in the receiving container's
 * network namespace, which requires root on the Docker host. netem slows links down, and the `disks` service fills
 * disks. `supports` lists only the faults that are available here. Rejects with a FaultsError if Docker is
 * unreachable, or if the project has no nodes or does not publish their ports.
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
  if (await project.isRunning(DISKS_SERVICE)) supports.add('disk')
  // Faults left behind by an interrupted run would spoil this one.
  if (probed.cut) await links.clearLeftovers(pids)
  if (supports.has('disk'))
    await project.compose('exec', '-T', DISKS_SERVICE, 'sh', '-c', `rm -f /disks/*/${FILL_FILE}`)
  return new ComposeTarget(project, links, nodes, supports)
}

class ComposeTarget implements ChaosTarget {
  readonly nodes: readonly string[]
  readonly endpoints: ReadonlyMap<string, string>
  readonly supports: ReadonlySet<FaultKind>
  readonly #project: ComposeProject
  readonly #links: ComposeLinks
  readonly #filledDisks = new Set<string>()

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
    const preventRestart = (): Promise<string> => this.#project.docker('stop', '--time', '0', container)
    // The node has exited and has no process right now, but Docker is about to restart it.
    if (state === 'restarting') await preventRestart()
    else {
      await this.#project.docker('kill', '--signal', 'KILL', container).catch((error: unknown) => {
        if (!/is not running|is restarting/.test(String(error))) throw error
        return preventRestart()
      })
    }
  }

  async stop(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'paused') await this.#project.docker('unpause', container)
    await this.#project.docker('stop', '--time', STOP_GRACE_S, container)
  }

  async start(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'running' || state === 'paused') return
    // Docker waits up to a minute between restarts. Stopping the container first lets it start immediately.
    if (state === 'restarting') await this.#project.docker('stop', '--time', '0', container)
    await this.#project.docker('start', container)
    await this.#links.apply()
  }

  async pause(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'paused') return
    for (let attemptsLeft = MAX_PAUSE_ATTEMPTS; ; attemptsLeft--) {
      try {
        await this.#project.docker('pause', container)
        return
      } catch (error) {
        // On a busy machine the freezer may not catch every thread in time ("unable to freeze"), so retry.
        if (attemptsLeft <= 1 || !/unable to freeze/.test(String(error))) throw error
      }
    }
  }

  async resume(id: string): Promise<void> {
    const { container, state } = await this.#find(id)
    if (state === 'paused') await this.#project.docker('unpause', container)
  }

  async cut(from: string, to: string): Promise<void> {
    this.#assertSupported('cut')
    await Promise.all([this.#find(from), this.#find(to)])
    await this.#links.cut(from, to)
  }

  async slow(id: string, slowness: Slowness): Promise<void> {
    // iptables can drop packets, but delays and bandwidth limits require netem.
    this.#assertSupported(slowness.delayMs > 0 || slowness.mbitPerSecond !== undefined ? 'slow' : 'cut')
    await this.#find(id)
    await this.#links.slow(id, slowness)
  }

  async fillDisk(id: string): Promise<void> {
    this.#assertSupported('disk')
    const free = Number(await this.#runOnDisk(id, 'df --output=avail -k "$1" | tail -n 1'))
    if (!(free <= MAX_FILL_KIB))
      throw new FaultsError(`the disk of ${id} has ${free} KiB free, which is too much to fill`)
    this.#filledDisks.add(id)
    // This fails with "no space left", as intended.
    await this.#runOnDisk(id, `cat /dev/zero 2>/dev/null >"$1/${FILL_FILE}" || true`)
  }

  async log(id: string, sinceMs: number): Promise<string> {
    const { container } = await this.#find(id)
    return this.#project.docker('logs', '--since', new Date(sinceMs).toISOString(), container)
  }

  async heal(): Promise<void> {
    const freed = [...this.#filledDisks].map(async (id) => {
      await this.#runOnDisk(id, `rm -f "$1/${FILL_FILE}"`)
      this.#filledDisks.delete(id)
    })
    await Promise.all([...freed, this.#links.clear()])
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.heal()
  }

  #assertSupported(kind: FaultKind): void {
    if (!this.supports.has(kind)) {
      throw new FaultsError(`fault "${kind}" is not available: it requires ${REQUIREMENTS[kind]}`)
    }
  }

  /** Runs a shell script with the path of the node's disk as `$1`. */
  #runOnDisk(id: string, script: string): Promise<string> {
    return this.#project.compose('exec', '-T', DISKS_SERVICE, 'sh', '-c', script, 'sh', `/disks/${id}`)
  }

  async #find(id: string): Promise<NodeContainer> {
    const node = (await this.#project.nodes()).find((node) => node.id === id)
    if (!node) throw new FaultsError(`no node ${id} in the project`)
    return node
  }
}

/** Identifies a running Compose project, as the flags of `docker compose` do. */
export interface ComposeOptions {
  /** Compose files. Later files override earlier ones. */
  readonly files: readonly string[]
  /** The project name. Default: the name in the last file that sets one. */
  readonly project?: string
  /** Runs external commands. Default: spawns them on this machine. */
  readonly run?: RunCommand
}

/** The current state of a node's container. */
interface NodeContainer {
  readonly id: string
  /** The container ID. */
  readonly container: string
  /** `running`, `paused`, `restarting`, `exited`, … */
  readonly state: string
  /** The PID on the Docker host, or 0 if not running. Changes on every start. */
  readonly pid: number
  /** The exit code of the last process. */
  readonly exitCode: number
  /** The container's IP addresses in the project's networks. May change on every start. */
  readonly addresses: readonly string[]
  /** The local `host:port` where its client port is published. */
  readonly published: string | undefined
}

interface InspectOutput {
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

const SERVICE_LABEL = 'com.docker.compose.service'

/** The containers of a project. Those with `BALSA_ID` in their environment are nodes. */
class ComposeProject {
  readonly #baseArgs: readonly string[]
  readonly #run: RunCommand
  #containers: readonly string[] = []

  private constructor({ files, project, run = runCommand }: ComposeOptions) {
    const nameArgs = project === undefined ? [] : ['--project-name', project]
    this.#baseArgs = ['compose', ...files.flatMap((file) => ['--file', file]), ...nameArgs]
    this.#run = run
  }

  /** Looks up the project's containers once. Rejects with a FaultsError if there are none. */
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
    return this.#run('docker', [...this.#baseArgs, ...args])
  }

  /** Runs `docker`. Rejects with a FaultsError. */
  docker(...args: string[]): Promise<string> {
    return this.#run('docker', args)
  }

  /** Runs a program in the network namespace of a process. Requires root, so it uses `sudo` if necessary. */
  runInNetworkOf(pid: number, program: string, args: readonly string[], input?: string): Promise<string> {
    const command = ['nsenter', '--target', String(pid), '--net', program, ...args]
    const [first = '', ...rest] =
      process.getuid?.() === 0 ? command : ['sudo', '--non-interactive', ...command]
    return this.#run(first, rest, input)
  }

  /** All nodes, running or not, sorted by id. Rejects with a FaultsError if there are none. */
  async nodes(): Promise<NodeContainer[]> {
    const output = await this.docker('inspect', '--type', 'container', ...this.#containers)
    const nodes = (JSON.parse(output) as InspectOutput[]).flatMap((container) => nodeOf(container) ?? [])
    if (nodes.length === 0) throw new FaultsError('no container in the project sets BALSA_ID')
    return nodes.sort((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true }))
  }

  async isRunning(service: string): Promise<boolean> {
    return (await this.compose('ps', '--services', '--status', 'running')).split('\n').includes(service)
  }
}

function nodeOf({
  Id,
  State,
  Config,
  NetworkSettings,
  HostConfig,
}: InspectOutput): NodeContainer | undefined {
  const id = envValue(Config.Env, 'BALSA_ID')
  if (id === undefined || Config.Labels[SERVICE_LABEL] === undefined) return undefined
  const port = (envValue(Config.Env, 'BALSA_LISTEN') ?? '').split(':').at(-1)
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

function envValue(env: readonly string[], name: string): string | undefined {
  return env.find((line) => line.startsWith(`${name}=`))?.slice(name.length + 1)
}

/**
 * Runs a program to completion and resolves with its stdout. On failure, rejects with a FaultsError that contains its
 * stderr.
 */
export type RunCommand = (program: string, args: readonly string[], input?: string) => Promise<string>

/** Runs programs on this machine. */
const runCommand: RunCommand = (program, args, input = '') =>
  new Promise((resolve, reject) => {
    const child = spawn(program, [...args], { stdio: 'pipe' })
    const stdout: Buffer[] = []
    const stderr: Buffer[] = []
    child.stdout.on('data', (chunk: Buffer) => stdout.push(chunk))
    child.stderr.on('data', (chunk: Buffer) => stderr.push(chunk))
    const fail = (reason: string) => reject(new FaultsError(`${[program, ...args].join(' ')}: ${reason}`))
    child.on('error', (error) => fail(error.message))
    child.on('close', (code, signal) => {
      if (code === 0) return resolve(Buffer.concat(stdout).toString())
      const errorOutput = Buffer.concat(stderr).toString().trim()
      fail(errorOutput === '' ? `exited with ${signal ?? code}` : errorOutput)
    })
    // A program may exit without reading its input. Its exit code matters then, not the broken pipe.
    child.stdin.on('error', () => {})
    child.stdin.end(input)
  })

/** The rules installed in a node's network namespace. */
interface InstalledRules {
  /** The process that owned the namespace. A restarted node gets a new namespace without the rules. */
  readonly pid: number
  readonly delayed: boolean
}

/** Tracks the link faults between nodes and installs them in the containers' network namespaces. */
class ComposeLinks {
  readonly #project: ComposeProject
  readonly #cuts = new Map<string, Set<string>>()
  readonly #slow = new Map<string, Slowness>()
  readonly #installed = new Map<string, InstalledRules>()
  #current: Promise<void> = Promise.resolve()
  #queued: Promise<void> | undefined

  constructor(project: ComposeProject) {
    this.#project = project
  }

  /** Checks whether rules can be installed in a node's network namespace, and whether the kernel can delay packets. */
  async probe(pid: number): Promise<{ cut: boolean; slow: boolean }> {
    const works = async (program: string, args: readonly string[]) => {
      try {
        await this.#project.runInNetworkOf(pid, program, args)
        return true
      } catch {
        return false
      }
    }
    const cut = await works('iptables', ['--wait', '-S', 'INPUT'])
    const slow = cut && (await works('tc', PROBE_DELAY)) && (await works('tc', REMOVE_PROBE_DELAY))
    return { cut, slow }
  }

  /** Removes rules left behind by an interrupted run. */
  async clearLeftovers(pids: readonly number[]): Promise<void> {
    await Promise.all(
      pids.map((pid) => this.#project.runInNetworkOf(pid, 'sh', ['-c', CLEAR_SCRIPT]).catch(ignoreExited)),
    )
  }

  /** Drops everything that `from` sends to `to`. */
  cut(from: string, to: string): Promise<void> {
    const blockedSenders = this.#cuts.get(to) ?? new Set()
    this.#cuts.set(to, blockedSenders.add(from))
    return this.apply()
  }

  /** Delays or drops packets to and from the node. */
  slow(id: string, slowness: Slowness): Promise<void> {
    this.#slow.set(id, slowness)
    return this.apply()
  }

  /** Removes all link faults. */
  clear(): Promise<void> {
    this.#cuts.clear()
    this.#slow.clear()
    return this.apply()
  }

  /**
   * Installs the faults on all running nodes. Must also be called after a node starts, because it then has a new
   * process, namespace and address. Calls made while one is in progress are coalesced into a single follow-up call.
   */
  apply(): Promise<void> {
    this.#queued ??= this.#current.then(async () => {
      this.#queued = undefined
      await this.#install()
    })
    this.#current = this.#queued.catch(() => {})
    return this.#queued
  }

  async #install(): Promise<void> {
    if (this.#cuts.size === 0 && this.#slow.size === 0 && this.#installed.size === 0) return
    const nodes = await this.#project.nodes()
    await Promise.all(
      nodes.filter(({ pid }) => pid > 0).map((node) => this.#installOn(node, nodes).catch(ignoreExited)),
    )
  }

  async #installOn({ id, pid }: NodeContainer, nodes: readonly NodeContainer[]): Promise<void> {
    const others = nodes.filter((other) => other.id !== id)
    const inbound = others
      .map((other) => ({ addresses: other.addresses, loss: this.#loss(other.id, id) }))
      .filter(({ loss }) => loss > 0)
    const outbound = others
      .map((other) => ({ addresses: other.addresses, ...this.#shaping(other.id, id) }))
      .filter(({ delayMs, mbitPerSecond }) => delayMs > 0 || mbitPerSecond < Infinity)
    const previous = this.#installed.get(id)
    const isSameProcess = previous?.pid === pid
    // This namespace has no rules and needs none.
    if (!isSameProcess && inbound.length === 0 && outbound.length === 0)
      return void this.#installed.delete(id)
    const runInNode = (program: string, args: readonly string[], input?: string) =>
      this.#project.runInNetworkOf(pid, program, args, input)
    await runInNode('iptables-restore', ['--noflush', '--wait'], iptablesInput(inbound))
    if (!isSameProcess) await runInNode('sh', ['-c', ATTACH_CHAIN_SCRIPT])
    if (isSameProcess && previous.delayed) await runInNode('tc', REMOVE_DELAY)
    this.#installed.set(id, { pid, delayed: outbound.length > 0 })
    if (outbound.length > 0) await runInNode('tc', ['-batch', '-'], tcInput(outbound))
  }

  #loss(from: string, to: string): number {
    if (this.#cuts.get(to)?.has(from)) return 1
    const deliveryRates = [from, to].map((id) => 1 - (this.#slow.get(id)?.lossRate ?? 0))
    return 1 - deliveryRates[0]! * deliveryRates[1]!
  }

  #shaping(from: string, to: string): { delayMs: number; mbitPerSecond: number } {
    const ends = [from, to].map((id) => this.#slow.get(id))
    return {
      delayMs: ends.reduce((sum, end) => sum + (end?.delayMs ?? 0), 0),
      mbitPerSecond: Math.min(...ends.map((end) => end?.mbitPerSecond ?? Infinity)),
    }
  }
}

/** A node can exit right after its PID was looked up, as on a full disk. Its namespace and rules are gone with it. */
function ignoreExited(error: unknown): void {
  if (!/\/ns\/net: No such (?:file|process)/.test(String(error))) throw error
}

/** Packet loss on the traffic that a node receives from one peer. */
interface InboundFault {
  /** The addresses of the sender. */
  readonly addresses: readonly string[]
  /** The fraction of packets dropped, from 0 to 1. */
  readonly loss: number
}

/** Delay and bandwidth limit on the traffic that a node sends to one peer. */
interface OutboundFault {
  readonly addresses: readonly string[]
  readonly delayMs: number
  /** Infinity means no limit. */
  readonly mbitPerSecond: number
}

/** The iptables chain that holds all fault rules in a node's namespace, and nothing else. */
const CHAIN = 'BALSA-CHAOS'

/** A slow link queues QUEUE_MS milliseconds' worth of its bandwidth, but at least MIN_QUEUE_PACKETS. */
const QUEUE_MS = 200
const MIN_QUEUE_PACKETS = 10
const PACKET_BYTES = 1500

/** Docker's name for a container's network interface. */
const DEVICE = 'eth0'

/**
 * The first bands of `prio` carry the traffic that no filter matches, that is, everything not bound for a slow link.
 */
const DEFAULT_BANDS = 3

/**
 * Builds the input for `iptables-restore --noflush`, which atomically replaces all rules in our chain. The rules only
 * drop packets from other nodes, so clients can still reach the published port.
 */
function iptablesInput(faults: readonly InboundFault[]): string {
  const rules = faults.flatMap(({ addresses, loss }) =>
    addresses.map((address) => {
      const chance =
        loss >= 1 ? [] : ['-m', 'statistic', '--mode', 'random', '--probability', loss.toFixed(4)]
      return ['-A', CHAIN, '-s', address, ...chance, '-j', 'DROP'].join(' ')
    }),
  )
  return ['*filter', `:${CHAIN} - [0:0]`, ...rules, 'COMMIT', ''].join('\n')
}

/**
 * Builds the input for `tc -batch -` on a device without our qdisc: one band per delay, and the filters that feed it.
 */
function tcInput(faults: readonly OutboundFault[]): string {
  const bands = faults.map(({ addresses, delayMs, mbitPerSecond }, i) => {
    const band = DEFAULT_BANDS + 1 + i
    return [
      `qdisc add dev ${DEVICE} parent 1:${band} handle ${band}0: netem delay ${delayMs}ms ${netemLimits(delayMs, mbitPerSecond)}`,
      ...addresses.map(
        (address) =>
          `filter add dev ${DEVICE} parent 1: protocol ip prio 1 u32 match ip dst ${address}/32 flowid 1:${band}`,
      ),
    ]
  })
  const root = `qdisc add dev ${DEVICE} root handle 1: prio bands ${DEFAULT_BANDS + faults.length}`
  return [root, ...bands.flat(), ''].join('\n')
}

/**
 * The netem limits of a link. A rate-limited link holds the packets in flight plus a router's queue; others hold
 * 10000.
 */
function netemLimits(delayMs: number, mbitPerSecond: number): string {
  if (mbitPerSecond === Infinity) return 'limit 10000'
  const packets = Math.ceil((mbitPerSecond * 125 * (delayMs + QUEUE_MS)) / PACKET_BYTES)
  return `rate ${Math.round(mbitPerSecond * 1000)}kbit limit ${Math.max(packets, MIN_QUEUE_PACKETS)}`
}

/** `tc` arguments that remove all our qdiscs. */
const REMOVE_DELAY: readonly string[] = Object.freeze(['qdisc', 'del', 'dev', DEVICE, 'root'])

/**
 * `tc` arguments that test whether the kernel can delay packets. They use `lo`, which carries no traffic between
 * nodes.
 */
const PROBE_DELAY: readonly string[] = Object.freeze('qdisc add dev lo root netem delay 0ms'.split(' '))

/** `tc` arguments that undo PROBE_DELAY. */
const REMOVE_PROBE_DELAY: readonly string[] = Object.freeze('qdisc del dev lo root'.split(' '))

/** Shell script that routes incoming packets through our chain, unless they already are. */
const ATTACH_CHAIN_SCRIPT = `iptables --wait -C INPUT -j ${CHAIN} 2>/dev/null || iptables --wait -I INPUT -j ${CHAIN}`

/** Shell script that removes all our rules and qdiscs. Succeeds even if there are none. */
const CLEAR_SCRIPT = `iptables --wait -F ${CHAIN} 2>/dev/null; tc ${REMOVE_DELAY.join(' ')} 2>/dev/null; true`
