import { spawn } from 'node:child_process'
import { FaultsError } from '../faults-error.ts'
import { multilineError } from '../../../common/error-lines.ts'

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
export interface NodeContainer {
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
export class ComposeProject {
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
    const fail = (reason: string) =>
      reject(multilineError(FaultsError, `${[program, ...args].join(' ')}: ${reason}`.split('\n')))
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
