// Three machines, each with its own installation of Balsa, which can be replaced.
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { quote } from '../../src/cli/input/shell-words.ts'
import { segmentName, segmentsIn } from '../../src/storage/log/segment-files.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { Background, BARE, installPackage, ROOT, run, statusWhen, work } from './machine.ts'

const PROGRAM = 'usr/bin/balsa'

export interface Build {
  /** Until a release is made, this checkout has the previous one's version. So messages use the name. */
  readonly name: string
  readonly version: string
  /** The built tree, which has the library. */
  readonly tree: string
  /** Installs `PROGRAM` under a machine's root directory. */
  install(root: string): Promise<unknown>
}

/** @param debianPackage a package of that tree. Without one, nodes run from the tree itself. */
export function buildOf(tree: string, debianPackage?: string): Build {
  const { version } = JSON.parse(readFileSync(join(tree, 'package.json'), 'utf8')) as { version: string }
  return {
    name: tree === ROOT ? 'this build' : version,
    version,
    tree,
    async install(root) {
      if (debianPackage !== undefined) return installPackage(debianPackage, root)
      mkdirSync(join(root, 'usr/bin'), { recursive: true })
      const command = commandOf(tree).map(quote).join(' ')
      return writeFileSync(join(root, PROGRAM), `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 })
    },
  }
}

function commandOf(tree: string) {
  return [process.execPath, join(tree, 'dist/cli/main.js')] as const
}

export class Cluster implements AsyncDisposable {
  readonly directory = mkdtempSync(join(work, 'cluster-'))
  readonly ids = ['n0', 'n1', 'n2']
  readonly endpoints: string[]
  readonly #peers: readonly string[]
  readonly #installed = new Map<string, Build>()
  readonly #nodes = new Map<string, { readonly process: Background; readonly build: Build }>()
  #isDisposed = false

  private constructor(addresses: readonly string[]) {
    this.endpoints = addresses.slice(0, 3)
    this.#peers = addresses.slice(3)
  }

  static async create(build: Build, flags: readonly string[] = []): Promise<Cluster> {
    const cluster = new Cluster((await reservePorts(6)).map((port) => `127.0.0.1:${port}`))
    await Promise.all(cluster.ids.map((id) => cluster.install(id, build)))
    for (const id of cluster.ids) cluster.start(id, flags)
    return cluster
  }

  /** Runs this build's command. */
  readonly balsa = (...args: string[]): Promise<string> =>
    run([...commandOf(ROOT), '--endpoints', this.endpoints.join(), '--timeout', '30s', ...args], {
      ...BARE,
      BALSA_USER: 'root:secret',
    })

  /** The build that the node was started with. */
  buildOf(id: string): Build {
    return this.#nodes.get(id)!.build
  }

  /** The node's log since its last start. */
  outputOf(id: string): string {
    return this.#nodes.get(id)!.process.output
  }

  /** True once a stopped node has written to a segment after the one that every log starts in. */
  async hasRotated(id: string): Promise<boolean> {
    const disk = await NodeDisk.open(join(this.directory, id, 'data'))
    for (const number of segmentsIn(await disk.list()))
      if (number > 0 && (await disk.kindOf(segmentName(number))) === 'used') return true
    return false
  }

  async reach(level: number): Promise<void> {
    await statusWhen(this.balsa, ({ nodes }) => nodes.every(({ featureLevel }) => featureLevel === level))
  }

  /** Replaces a machine's files, even if its node is running. */
  async install(id: string, build: Build): Promise<void> {
    if (this.#installed.get(id) === build) return
    await build.install(join(this.directory, id))
    this.#installed.set(id, build)
  }

  start(id: string, flags: readonly string[] = []): Background {
    // A rollout is still in progress when the workload fails.
    assert.ok(!this.#isDisposed)
    const [root, i] = [join(this.directory, id), this.ids.indexOf(id)]
    const peers = this.ids.map((each, n) => `${each}=${this.#peers[n]}`).join()
    const member = ['--id', id, '--data', join(root, 'data'), '--peers', peers]
    const addresses = ['--listen', this.endpoints[i]!, '--peer-listen', this.#peers[i]!]
    const process = new Background([join(root, PROGRAM), 'serve', ...member, ...addresses, ...flags], BARE)
    this.#nodes.set(id, { process, build: this.#installed.get(id)! })
    return process
  }

  async stop(id: string): Promise<void> {
    const node = this.#nodes.get(id)!.process
    await node[Symbol.asyncDispose]()
    assert.equal(node.child.exitCode, 0, node.output)
    assert.doesNotMatch(node.output, /internal error/)
  }

  async crash(id: string): Promise<void> {
    const node = this.#nodes.get(id)!.process
    node.child.kill('SIGKILL')
    await node[Symbol.asyncDispose]()
    assert.doesNotMatch(node.output, /internal error/)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isDisposed = true
    for (const { process } of this.#nodes.values()) await process[Symbol.asyncDispose]()
  }
}
