import assert from 'node:assert/strict'
import { join } from 'node:path'
import { run } from '../../test/support/programs.ts'
import type { Case } from './cases.ts'
import { pythonClient } from './programs.ts'

/** The official gRPC client's cases, except those that need credentials. */
const GO = [
  'empty_unary',
  'large_unary',
  'client_streaming',
  'server_streaming',
  'ping_pong',
  'empty_stream',
  'timeout_on_sleeping_server',
  'cancel_after_begin',
  'cancel_after_first_response',
  'status_code_and_message',
  'special_status_message',
  'custom_metadata',
  'unimplemented_method',
  'unimplemented_service',
]

/** The Python client's test functions. */
const PYTHON = [
  'empty_unary',
  'large_unary',
  'compressed_unary',
  'compressed_streaming',
  'server_streaming',
  'ping_pong',
  'half_duplex',
  'deadline',
  'cancel',
  'status_and_message',
  'metadata',
  'many_at_once',
]

/** The number of HTTP/2 tests in h2spec. */
const H2SPEC_TESTS = 145

/** The cases of the Go client in `dir`. */
export function goCases(dir: string): readonly Case[] {
  return GO.map((name) => ({
    name,
    async run(address) {
      const [host, port] = split(address)
      const client = join(dir, 'client')
      await run(client, ['-server_host', host, '-server_port', port, '-test_case', name])
    },
  }))
}

/** Runs all tests of the h2spec binary in `dir` as one case. */
export function h2specCases(dir: string): readonly Case[] {
  return [
    {
      name: `${H2SPEC_TESTS} HTTP/2 tests`,
      async run(address) {
        const [host, port] = split(address)
        const output = await run(join(dir, 'h2spec'), ['-h', host, '-p', port, '-o', '2'])
        const [, tests, passed] = /^(\d+) tests, (\d+) passed/m.exec(output) ?? []
        assert.deepEqual([tests, passed].map(Number), [H2SPEC_TESTS, H2SPEC_TESTS], output)
      },
    },
  ]
}

/** The Python client's cases. @param python an interpreter with grpcio installed */
export function pythonCases(python: string): readonly Case[] {
  return PYTHON.map((name) => ({
    name,
    run: async (address) => void (await run(python, [pythonClient, address, name])),
  }))
}

/** Requests that people try by hand. */
export const curlCases: readonly Case[] = Object.freeze([
  {
    name: 'GET returns a plain-text explanation',
    async run(address) {
      assert.match(await curl([`http://${address}/`]), /^HTTP\/2 415 .*This port speaks gRPC only/s)
    },
  },
  {
    name: 'HEAD gets a response',
    async run(address) {
      assert.match(await curl(['--head', `http://${address}/`]), /^HTTP\/2 415 /)
    },
  },
  {
    name: 'POST of a message returns a message',
    async run(address) {
      const headers = ['-H', 'content-type: application/grpc', '-H', 'te: trailers']
      const url = `http://${address}/grpc.testing.TestService/EmptyCall`
      const answer = await curl([...headers, '--data-binary', '@-', url], new Uint8Array(5))
      assert.match(answer, /^HTTP\/2 200 .*\r\n\r\n\0{5}/s)
    },
  },
])

function curl(args: readonly string[], input?: Uint8Array): Promise<string> {
  const options = ['--silent', '--show-error', '--include', '--max-time', '10', '--http2-prior-knowledge']
  return run('curl', [...options, ...args], { ...(input && { input }) })
}

function split(address: string): [host: string, port: string] {
  const at = address.lastIndexOf(':')
  return [address.slice(0, at), address.slice(at + 1)]
}
