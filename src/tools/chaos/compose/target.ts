import type { ChaosTarget, FaultKind, Slowness } from '../target.ts'
import { FaultsError } from '../faults-error.ts'
import { ComposeLinks } from './links.ts'
import { type ComposeOptions, ComposeProject, type NodeContainer } from './project.ts'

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
