import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { sep } from 'node:path'
import { describe, it } from 'node:test'
import { textMatches } from './support/text-matches.ts'

const SOURCE = new URL('../src/', import.meta.url)

/** Reads the messages of older nodes. */
const LEGACY_PARSER = 'wire/errors/legacy-reasons.ts'

/** The number of matches in each file, and what they read. None depends on the wording of one of Balsa's messages. */
const EXCEPTIONS: Readonly<Record<string, readonly [count: number, what: string]>> = {
  // Other software's text, where it has no code.
  'api/etcd/json/tokens.ts': [13, "V8's JSON errors"],
  'backup/archive/stores/s3-credentials.ts': [3, "the AWS SDK's errors"],
  'backup/archive/stores/s3-errors.ts': [3, "S3's errors"],
  'cli/backup/key-files.ts': [1, "age-keygen's output"],
  'cli/failure.ts': [4, "Node's and Commander's errors, and the message in a stack trace"],
  'cli/input/import/nested.ts': [3, "V8's JSON errors"],
  'client/calls/arguments.ts': [1, "JavaScript's text for an object"],
  'console/ui/keys/editor.tsx': [1, "the period after a parser's error"],
  'console/ui/keys/formats.ts': [1, "the YAML parser's errors"],
  'rpc/grpc-js/client.ts': [6, "grpc-js's errors"],
  'rpc/grpc-js/socket-attempt.ts': [2, "grpc-js's errors"],
  'server/ports.ts': [1, "Linux's /proc/self/limits"],
  'standby/etcd-connection.ts': [6, "etcd's and grpc-js's errors"],
  'storage/disk-failure.ts': [2, "LevelDB's errors"],
  'telemetry/tracing/open-telemetry.ts': [1, "OpenTelemetry's errors"],
  'tools/chaos/compose/links.ts': [1, "nsenter's errors"],
  'tools/chaos/compose/target.ts': [2, "Docker's errors"],
  // Constants that only look like English.
  'backup/archive/segment.ts': [1, 'a file signature'],
  'backup/format.ts': [1, 'a file signature'],
  'cli/backup/decryption.ts': [1, 'a file signature'],
  'config/times.ts': [1, 'the notation of an approximate time'],
  'watch/task.ts': [1, 'a sentinel'],
  // Layout, whatever the words are.
  'cli/cluster/local-cluster.ts': [1, 'line breaks'],
  'cli/commands/tools/completion.ts': [1, 'whitespace'],
  'cli/help.ts': [1, "the semicolon that ends a command's summary"],
  'client/calls/composite-call.ts': [1, 'a quoted cause, to remove its prefix'],
  'console/ui/cluster/page.tsx': [1, 'backticks around code'],
  'server/joiner.ts': [1, 'numbers, to log a repeated message once'],
}

describe('matches on English text', () => {
  it('occur only in the listed places', () => {
    const files = readdirSync(SOURCE, { recursive: true, encoding: 'utf8' })
      .map((file) => file.replaceAll(sep, '/'))
      .filter((file) => /\.tsx?$/.test(file) && file !== LEGACY_PARSER)
    const found = textMatches(
      new Map(files.map((file) => [file, readFileSync(new URL(file, SOURCE), 'utf8')])),
    )
    const differences = [...new Set([...files, ...Object.keys(EXCEPTIONS)])].flatMap((file) => {
      const matches = found.get(file) ?? []
      const [allowed] = EXCEPTIONS[file] ?? [0]
      return matches.length === allowed
        ? []
        : [`src/${file} has ${matches.length}, not ${allowed}:`, ...matches]
    })
    assert.ok(
      differences.length === 0,
      `Use a code, a reason, a diagnosis or a kind.\n${differences.join('\n')}`,
    )
  })

  it('are found in their usual forms', () => {
    const count = (code: string): number =>
      textMatches(
        new Map([
          ['a.ts', code],
          ['b.ts', "export const PHRASE = 'catching up'"],
        ]),
      ).get('a.ts')!.length
    for (const code of [
      "error.message.includes('leader')",
      "failure?.details.toLowerCase().startsWith('x')",
      'REFUSED.test(error.message)',
      '/leader/.exec(String(error))',
      "line.replace('Nothing was changed. ', '')",
      'line.endsWith(`${id} is gone`)',
      'line.startsWith(PHRASE)',
      'const table = [[/this port has TLS/, 1]]',
      "new RegExp('older release')",
      "error.message === 'closed'",
      'details !== other.message',
      "line === 'the client is closed'",
      "switch (error.message) { case 'closed': }",
    ])
      assert.equal(count(code), 1, code)
    for (const code of [
      "kind === 'no leader'",
      "message === ''",
      "key.startsWith('a/')",
      "typeof message === 'string'",
    ])
      assert.equal(count(code), 0, code)
  })
})
