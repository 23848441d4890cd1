import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { isInstalled, run } from '../../support/programs.ts'

const pathOf = (file: string): string => fileURLToPath(new URL(file, import.meta.url))
const MAIN = pathOf('../../../dist/cli/main.js')

const OWN_NETWORK = ['--user', '--map-root-user', '--net']

export const TWO_MACHINES = {
  what: 'the ip command, and permission to create network namespaces',
  isMet: await isInstalled(
    'unshare',
    ...OWN_NETWORK,
    'ip',
    'link',
    'add',
    'one',
    'type',
    'veth',
    'peer',
    'name',
    'two',
  ),
}

/** A program that is still running, or has ended. */
export interface Started {
  readonly child: ChildProcess
  readonly exitCode: Promise<number | null>
  output: string
}

/** A network namespace. */
export class Machine {
  readonly #holder: ChildProcess
  readonly #started: Started[] = []

  constructor(holder: ChildProcess) {
    this.#holder = holder
  }

  get enter(): string[] {
    return [`--target=${this.#holder.pid}`, '--user', '--net', '--preserve-credentials']
  }

  run(...command: string[]): Promise<string> {
    return run('nsenter', [...this.enter, ...command])
  }

  balsa(...args: string[]): Promise<string> {
    return this.run(process.execPath, MAIN, ...args)
  }

  start(...args: string[]): Started {
    return this.#spawn(MAIN, ...args)
  }

  /** Starts a program in this directory. */
  startScript(name: string, ...args: string[]): Started {
    return this.#spawn('--import', pathOf('../../../scripts/lib/preload.mjs'), pathOf(name), ...args)
  }

  #spawn(...args: string[]): Started {
    const child = spawn('nsenter', [...this.enter, process.execPath, ...args])
    const started = {
      child,
      exitCode: once(child, 'close').then(([code]) => code as number | null),
      output: '',
    }
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (text) => (started.output += String(text)))
    this.#started.push(started)
    return started
  }

  async stopAll(): Promise<void> {
    for (const { child } of this.#started) child.kill('SIGKILL')
    await Promise.all(this.#started.splice(0).map(({ exitCode }) => exitCode))
  }

  async close(): Promise<void> {
    await this.stopAll()
    this.#holder.kill('SIGKILL')
  }
}

async function hold(file: string, ...args: string[]): Promise<ChildProcess> {
  const holder = spawn(file, [...args, 'sh', '-c', 'ip link set lo up && echo ready && exec cat'])
  await once(holder.stdout, 'data')
  return holder
}

/** Two machines that can reach only each other: `here` is 10.0.0.1, and `there` is 10.0.0.9. */
export async function twoMachines(): Promise<Record<'here' | 'there', Machine>> {
  const here = new Machine(await hold('unshare', ...OWN_NETWORK))
  const holder = await hold('nsenter', ...here.enter, 'unshare', '--net')
  const there = new Machine(holder)
  await here.run(
    'ip',
    'link',
    'add',
    'here',
    'type',
    'veth',
    'peer',
    'name',
    'there',
    'netns',
    String(holder.pid),
  )
  await here.run('sh', '-c', 'ip address add 10.0.0.1/24 dev here && ip link set here up')
  await there.run('sh', '-c', 'ip address add 10.0.0.9/24 dev there && ip link set there up')
  return { here, there }
}
