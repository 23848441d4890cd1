import { Command, InvalidArgumentError } from 'commander'
import { inspect } from 'node:util'
import { checkConversation } from './replay.ts'
import { FuzzServer } from './fuzz-server.ts'

interface Flags {
  readonly seconds: number
  readonly seed: number
  readonly only?: boolean
}

function parseInteger(text: string): number {
  const number = Number(text)
  if (!Number.isSafeInteger(number) || number < 0)
    throw new InvalidArgumentError('Must be a non-negative integer.')
  return number
}

const program = new Command('npm run campaign -- http2')
  .description(
    'Generates random HTTP/2 conversations, most with protocol errors, and feeds them to a connection.',
  )
  .option('--seconds <seconds>', 'how long to run', parseInteger, 60)
  .option('--seed <seed>', 'first seed', parseInteger, 1)
  .option('--only', 'run only this seed')
const { seconds, seed: first, only } = program.parse().opts<Flags>()

let current = first
let failed = 0

function fail(error: unknown): void {
  failed++
  console.log(`failed: http2, seed ${current}: ${inspect(error)}`)
}

// No input to a connection may crash the process.
process.on('uncaughtException', fail)

const server = await FuzzServer.start()
const end = performance.now() + seconds * 1000
for (; failed < 10 && performance.now() < end; current++) {
  await checkConversation(current).catch(fail)
  await server.replay(current).catch(fail)
  if (only) break
}
server.stop()
const count = current - first + (only ? 1 : 0)
console.log(
  `seeds ${first} to ${first + count - 1}; replay one with \`npm run campaign -- http2 --only --seed SEED\``,
)
console.log(`${count - failed} passed, ${failed} failed, 0 skipped`)
process.exitCode = failed > 0 ? 1 : 0
