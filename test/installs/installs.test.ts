import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { reservePorts } from '../support/ports.ts'
import { freshClone } from '../support/fresh-clone.ts'
import { needs } from '../support/needs.ts'
import { zipOf } from '../support/zip.ts'
import { JOB_PROGRAM, LAZY_PROGRAM, RUNTIME_PROGRAM } from './programs.ts'
import { installTool, newProject, REGISTRY, run } from './tools.ts'

const ROOT = join(import.meta.dirname, '../..')
const MAIN = join(ROOT, 'dist/cli/main.js')
const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string }
const SERVER = join(ROOT, `packages/balsa-${version}.tgz`)
const CLIENT = join(ROOT, `packages/balsa-client-${version}.tgz`)

const [npm10, npm12, pnpm, yarn1, yarn4, bun, deno] = await Promise.all([
  installTool('npm', 10),
  installTool('npm', 12),
  installTool('pnpm', 12),
  installTool('yarn', 1),
  installTool('yarn', 4, '@yarnpkg/cli-dist'),
  installTool('bun', 1),
  installTool('deno', 2),
])

type Command = readonly [string, ...string[]]

/** Starts a node of this clone's build. Its first client waits for it. */
async function startNode(cwd: string, flags: string[] = []) {
  const [endpoint, peer] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
  const args = [MAIN, 'serve', '--data', 'data', '--listen', endpoint!, '--peer-listen', peer!, ...flags]
  const child = spawn(process.execPath, args, { cwd, stdio: 'ignore' })
  const exited = once(child, 'exit')
  return {
    endpoint: endpoint!,
    async [Symbol.asyncDispose]() {
      child.kill('SIGINT')
      await exited
    },
  }
}

async function useLibrary(project: string, node: Command = [process.execPath]): Promise<void> {
  writeFileSync(join(project, 'job.mjs'), JOB_PROGRAM)
  assert.deepEqual(JSON.parse(await run(project, ...node, 'job.mjs')), { runs: 1, levelDbs: 1 })
  writeFileSync(join(project, 'lazy.mjs'), LAZY_PROGRAM)
  const loaded = await run(project, ...node, 'lazy.mjs')
  for (const name of ['aws', 'open-telemetry', 'x509', 'yauzl']) assert.ok(loaded.includes(name), name)
}

/** Runs the commands that depend most on file handles and on other packages. */
async function useCommand(project: string, command: Command = ['node_modules/.bin/balsa']): Promise<void> {
  const balsa = (line: string) => run(project, ...command, ...line.split(' '))
  await using node = await startNode(project)
  await balsa(`put greeting hello --endpoints ${node.endpoint} --timeout 30s`)
  assert.equal(await balsa(`once report --remember 1d --endpoints ${node.endpoint} -- echo sent`), 'sent\n')
  await balsa(`backup nightly --endpoints ${node.endpoint}`)
  const nightly = readFileSync(join(project, 'nightly'))
  writeFileSync(join(project, 'nightly.zip'), zipOf({ nightly }))
  await balsa('restore nightly.zip --dir restored')
  await balsa('backup etcd.db --format etcd --from nightly')
  writeFileSync(join(project, 'etcd.gz'), gzipSync(readFileSync(join(project, 'etcd.db'))))
  await balsa('restore etcd.gz --dir imported')
  await balsa('certs init --node n1=localhost')
}

describe('the packages', { ...needs('posix', REGISTRY), concurrency: 3 }, () => {
  before(() => run(ROOT, 'npm', 'run', 'package'))

  it(`work from a git URL, with ${npm12.title}`, needs('clone', npm12), async () => {
    const [repository, project] = [newProject('repository'), newProject('from-git')]
    freshClone(repository)
    await run(project, npm12.path, 'install', '--allow-git=root', `git+file://${repository}`, CLIENT)
    await useLibrary(project)
    await useCommand(project)
  })

  describe('a clone without packages', { ...needs('clone'), concurrency: 1 }, () => {
    const clone = newProject('clone')
    before(() => freshClone(clone))

    for (const tool of [npm12, pnpm, yarn1, bun]) {
      it(`runs its scripts with ${tool.title}`, needs(tool), async () => {
        const script = (name: string, arg: string) =>
          run(clone, tool.path, 'run', name, ...(tool === npm12 ? ['--'] : []), arg)
        rmSync(join(clone, 'node_modules'), { recursive: true, force: true })
        assert.match(await script('start', '--help'), /--base-port/)
        assert.match(await script('test', 'test/storage/drive-cache.test.ts'), /[1-9]\d* passed/)
        assert.equal(await run(clone, 'git', 'status', '--porcelain'), '')
      })
    }
  })

  // The commands are those of docs/install.md.
  for (const [tool, ...add] of [
    [npm10, 'install'],
    [npm12, 'install'],
    [pnpm, 'add', '--allow-build=classic-level', '--allow-build=protobufjs'],
    [yarn1, 'add'],
    [yarn4, 'add'],
    [bun, 'add'],
  ] as const) {
    it(`work when installed with ${tool.title}`, needs(tool), async () => {
      const project = newProject(tool.title)
      await run(project, tool.path, ...add, SERVER, CLIENT, '@grpc/grpc-js@1')
      await useLibrary(project, tool === yarn4 ? [tool.path, 'node'] : undefined)
      await useCommand(project, tool === yarn4 ? [tool.path, 'balsa'] : undefined)
    })
  }

  for (const [tool, plainArgs, tlsArgs] of [
    [bun, [], []],
    [deno, ['run', '--allow-net'], ['run', '--allow-net', '--allow-read']],
  ] as const) {
    for (const isSecure of [false, true]) {
      const title = `${tool.title}, ${isSecure ? 'with' : 'without'} TLS`
      it(`have a client that runs under ${title}`, needs(tool), async () => {
        const project = newProject(title)
        await run(project, 'npm', 'install', CLIENT)
        writeFileSync(join(project, 'runtime.mjs'), RUNTIME_PROGRAM)
        const subjects = ['--node', 'n1=127.0.0.1', '--client', 'app']
        for (const dir of isSecure ? ['certs', 'other'] : [])
          await run(project, process.execPath, MAIN, 'certs', 'init', '--dir', dir, ...subjects)
        const secure =
          '--tls-cert certs/n1.crt --tls-key certs/n1.key --tls-ca certs/ca.crt --tls-client-auth on'
        await using node = await startNode(project, isSecure ? secure.split(' ') : [])
        const use = (options: object) => {
          const json = JSON.stringify({ endpoints: [node.endpoint], ...options })
          return run(project, tool.path, ...(isSecure ? tlsArgs : plainArgs), 'runtime.mjs', 'app', json)
        }
        const tls = { ca: 'certs/ca.crt', cert: 'certs/client-app.crt', key: 'certs/client-app.key' }
        assert.equal(await use(isSecure ? { tls } : {}), 'wash\n1000000\nLOCKED\nAbortedError\n')
        if (isSecure)
          await assert.rejects(
            use({ tls: { ...tls, ca: 'other/ca.crt' }, timeoutMs: 3000 }),
            /Error: .*certificate/,
          )
      })
    }
  }
})
