import { join } from 'node:path'
import { Command } from 'commander'
import { isInstalled, run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { balsaCases } from './balsa-client.ts'
import type { Case } from './cases.ts'
import { grpcJsCases } from './grpc-js-client.ts'
import { curlCases, goCases, h2specCases, pythonCases } from './peers.ts'
import { installGoPrograms, installGrpcio, withGoServer } from './programs.ts'
import { startGrpcJsServer, startTestServer } from './server.ts'

const { only = '' } = new Command('npm run campaign -- interop')
  .description(
    "Tests Balsa's gRPC server and client against other implementations, which it installs at pinned versions.",
  )
  .option('--only <text>', 'run only cases whose names contain this text')
  .parse()
  .opts<{ readonly only?: string }>()

const CASE_TIMEOUT_MS = 60_000

const counts = { passed: 0, failed: 0, skipped: 0 }

function passed(name: string, ms: number): void {
  counts.passed++
  console.log(`ok    ${name} (${Math.round(ms)} ms)`)
}

function failed(name: string, error: unknown): void {
  counts.failed++
  console.log(`failed: ${name}: ${error instanceof Error ? error.message : String(error)}`)
}

function skipped(what: string, count: number, why: string): void {
  counts.skipped += count
  console.log(`######## SKIPPED: ${what}: ${why} ########`)
}

async function runCases(who: string, cases: readonly Case[], address: string): Promise<void> {
  for (const { name, run } of cases) {
    const whole = `${who}: ${name}`
    if (!whole.includes(only)) continue
    const startedAt = performance.now()
    let timer: NodeJS.Timeout | undefined
    const late = new Promise((_, reject) => {
      timer = setTimeout(
        () => reject(new Error(`timed out after ${CASE_TIMEOUT_MS / 1000} s`)),
        CASE_TIMEOUT_MS,
      )
    })
    try {
      await Promise.race([run(address), late])
      passed(whole, performance.now() - startedAt)
    } catch (error) {
      failed(whole, error)
    } finally {
      clearTimeout(timer)
    }
  }
}

async function withGo(dir: string, address: string): Promise<void> {
  const count = goCases(dir).length + h2specCases(dir).length + balsaCases.length
  if (!(await isInstalled('go', 'version')))
    return skipped('gRPC in Go, and h2spec', count, 'Go is not installed')
  await installGoPrograms(dir)
  await runCases('grpc-go calls Balsa', goCases(dir), address)
  await runCases('h2spec', h2specCases(dir), address)
  await withGoServer(join(dir, 'server'), (server) => runCases('Balsa calls grpc-go', balsaCases, server))
}

async function withPython(dir: string, address: string): Promise<void> {
  const python = await installGrpcio(join(dir, 'python'))
  if (python !== undefined) await runCases('grpcio calls Balsa', pythonCases(python), address)
  else skipped('gRPC in Python', pythonCases('').length, 'python3 cannot create a virtual environment')
}

async function withCurl(address: string): Promise<void> {
  const version = await run('curl', ['--version']).catch(() => '')
  if (version.includes('HTTP2')) await runCases('curl', curlCases, address)
  else skipped('curl', curlCases.length, 'no curl with HTTP/2 support found')
}

const dir = temporaryDirectory()
const server = await startTestServer()
const grpcJs = await startGrpcJsServer()
const address = `127.0.0.1:${server.port}`
try {
  await runCases('grpc-js calls Balsa', grpcJsCases, address)
  await runCases('Balsa calls grpc-js', balsaCases, `127.0.0.1:${grpcJs.port}`)
  await runCases('Balsa calls Balsa', balsaCases, address)
  await withCurl(address)
  await withPython(dir, address).catch((error: unknown) => failed('gRPC in Python', error))
  await withGo(dir, address).catch((error: unknown) => failed('gRPC in Go', error))
} finally {
  server.stop()
  grpcJs.stop()
}
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exit(counts.failed === 0 ? 0 : 1)
