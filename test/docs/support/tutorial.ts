import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { quote } from '../../../src/cli/input/shell-words.ts'
import { BalsaClient } from '../../../src/index.ts'
import { clusterFile } from '../../cli/support/local-cluster.ts'
import { callConsole } from '../../support/console.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

const PAGE = readFileSync(new URL('../../../docs/tutorial.md', import.meta.url), 'utf8')

interface Installation {
  /** The executable and leading arguments that run `balsa`. */
  readonly program: readonly string[]
  /** Its PATH needs `sh`, `echo` and `rm`. */
  readonly env: NodeJS.ProcessEnv
  /** How long to wait for each output. */
  readonly timeoutMs?: number
}

/** Makes `npm start` and the page's alias run the program, on free ports. */
function preludeOf(program: readonly string[]): string {
  const balsa = program.map(quote).join(' ')
  return `
npm() { [ "$1 $2" = 'start --' ] && shift 2 && exec ${balsa} cluster start --base-port 0 "$@"; }
node() { [ "$1" = "$PWD/dist/cli/main.js" ] && shift && exec ${balsa} "$@"; }
${/^alias .*/m.exec(PAGE)![0]}
`
}

interface Step {
  readonly command: string
  /** Undefined if the page does not show the output. */
  readonly output?: string
}

function stepsOf(page: string): Step[] {
  return [...page.matchAll(/^```(sh|console)\n(.*?)^```$/gms)].flatMap(([, language, block = '']): Step[] =>
    language === 'sh'
      ? block
          .trimEnd()
          .split('\n')
          .map((command) => ({ command }))
      : [...block.matchAll(/^\$ (.*)\n((?:[^$].*\n)*)/gm)].map(([, command = '', output]) => ({
          command,
          output,
        })),
  )
}

function maskTimes(text: string): string {
  return text.replaceAll(/\d{4}-\d\d-\d\d [\d:.]{12}[+-]\d\d:\d\d/g, 'TIME')
}

/** Runs the page's commands in order, each in its own shell. */
class Reader implements AsyncDisposable {
  readonly dir = temporaryDirectory()
  readonly steps = stepsOf(PAGE)
  readonly #interrupts: (() => Promise<unknown>)[] = []
  readonly #installation: Installation
  #endpoints: string[] = []

  constructor(installation: Installation) {
    this.#installation = installation
  }

  /** Starts the next command, which must contain `expected`. */
  start(expected: string) {
    const { command, output } = this.steps.shift()!
    assert.ok(command.includes(expected), `expected "${expected}", but the page has: ${command}`)
    const { program, env, timeoutMs } = this.#installation
    const child = spawn('sh', ['-c', preludeOf(program) + command], {
      cwd: this.dir,
      env: { ...env, BALSA_ENDPOINTS: this.#endpoints.join() || undefined },
    })
    let stdout = ''
    let stderr = ''
    child.stdout.on('data', (chunk) => (stdout += String(chunk)))
    child.stderr.on('data', (chunk) => (stderr += String(chunk)))
    const evidence = () => `\n$ ${command}\n${stdout}${stderr}`
    const closed = once(child, 'close')
    const interrupt = () => (child.kill('SIGINT'), closed)
    this.#interrupts.push(interrupt)
    return {
      command,
      interrupt,
      stdout: () => stdout,
      pressEnter: () => child.stdin.write('\n'),
      prints: (text = output!) =>
        until(JSON.stringify(text), () => stdout.includes(text), { evidence, timeoutMs }),
      async exits(code = 0) {
        assert.equal((await closed)[0], code, evidence())
        if (output !== undefined) assert.equal(maskTimes(stdout), maskTimes(output), evidence())
        return stdout
      },
    }
  }

  run(expected: string, code?: number): Promise<string> {
    return this.start(expected).exits(code)
  }

  async startCluster() {
    this.#endpoints = []
    const cluster = this.start('npm start')
    await cluster.prints('/console')
    const nodes = clusterFile(join(this.dir, /--dir (\S+)/.exec(cluster.command)![1]!))
    this.#endpoints = nodes.map(({ clientAddress }) => clientAddress)
    return { ...cluster, nodes }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const interrupt of this.#interrupts.toReversed()) await interrupt()
  }
}

/** Does what docs/tutorial.md says, from the first command to the last, and checks what it promises. */
export async function followTutorial(installation: Installation): Promise<void> {
  await using reader = new Reader(installation)
  const { timeoutMs } = installation
  await reader.run('alias')
  const cluster = await reader.startCluster()
  assert.match(await reader.run('status'), /leader/)
  for (const command of ['put', 'put', 'get', 'get']) await reader.run(command)

  const watch = reader.start('watch')
  await watch.prints()
  await reader.run('put')
  await watch.prints('4\tconfig/color\tgreen\n')

  // These are the requests behind the console's pages and its Crash and Start buttons.
  const before = await callConsole(cluster.nodes[0]!.clientAddress, 'cluster', {})
  const id = before.leader!
  const survivor = cluster.nodes.find((node) => node.id !== id)!.clientAddress
  const consoleShows = (what: string, holds: (node: (typeof before.nodes)[number]) => boolean) =>
    until(
      what,
      async () => {
        const { leader, term, nodes } = await callConsole(survivor, 'cluster', {})
        return leader !== null && term > before.term && holds(nodes.find((node) => node.id === id)!)
      },
      { timeoutMs },
    )
  await callConsole(survivor, 'controlNode', { id, action: 'crash' })
  await consoleShows('a new leader and a dead node', (node) => !node.reachable)
  await reader.run('put')
  await watch.prints('5\tconfig/color\tred\n')
  assert.deepEqual(watch.stdout().match(/^\d+/gm), ['2', '3', '4', '5'])
  await callConsole(survivor, 'controlNode', { id, action: 'start' })
  await consoleShows('the node to catch up', (node) => node.details?.revision === 5)
  await watch.interrupt()

  for (const command of ['put', 'delete', '--since', '--undo', '--dry-run', 'import', 'get'])
    await reader.run(command)

  const holder = reader.start('lock')
  await holder.prints()
  assert.equal(await reader.run('--wait 0s', 75), '')
  const waiter = reader.start('lock')
  await using client = new BalsaClient({ endpoints: [survivor] })
  await until('the waiter to queue', async () => (await client.count({ prefix: 'report/' })) === 2, {
    timeoutMs,
  })
  assert.equal(waiter.stdout(), '')
  holder.pressEnter()
  await Promise.all([holder.exits(), waiter.exits()])

  for (const command of ['backup', 'delete', 'count', 'restore']) await reader.run(command)
  await cluster.interrupt()
  const restored = await reader.startCluster()
  await reader.run('get')

  await restored.interrupt()
  await reader.run('rm')
  assert.deepEqual(readdirSync(reader.dir), [])
  assert.deepEqual(reader.steps, [])
}
