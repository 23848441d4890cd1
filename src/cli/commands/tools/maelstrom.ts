import { Option, type Command } from 'commander'
import { pino } from 'pino'
import { systemClock } from '../../../common/clock.ts'
import { READ_MODES } from '../../../tools/maelstrom/store.ts'
import type { MaelstromSettings } from '../../../tools/maelstrom/node.ts'
import type { CliContext, Invocation } from '../../context.ts'
import { UsageError } from '../../failure.ts'
import { integerParser } from '../../input/option-values.ts'

const parseMilliseconds = integerParser(1, 3_600_000, 'milliseconds: ')

/** `balsa maelstrom`: runs a node for Maelstrom on standard input and output, until the input ends. */
export function addMaelstrom(program: Command, invocation: Invocation): void {
  program
    .command('maelstrom')
    .description('run an in-memory node for Maelstrom on standard input and output')
    .configureHelp({ showGlobalOptions: false })
    .addOption(
      new Option(
        '--reads <mode>',
        'how to confirm reads: with a majority, through the log, or not at all (not linearizable)',
      )
        .choices(READ_MODES)
        .default('index'),
    )
    .addOption(
      new Option('--heartbeat-ms <ms>', 'heartbeat interval').argParser(parseMilliseconds).default(50),
    )
    .addOption(
      new Option(
        '--election-ms <ms>',
        'election timeout; a follower waits between one and two times this long',
      )
        .argParser(parseMilliseconds)
        .default(500),
    )
    .action(async (settings: MaelstromSettings) => {
      await maelstrom(settings, invocation.context)
    })
}

async function maelstrom(settings: MaelstromSettings, { stdin, stdout, stderr }: CliContext): Promise<void> {
  const { heartbeatMs, electionMs } = settings
  if (electionMs < 3 * heartbeatMs) {
    throw new UsageError(`--election-ms ${electionMs} is less than three heartbeats of ${heartbeatMs} ms`)
  }
  // Loaded lazily, so that other commands start quickly.
  const { runMaelstromNode } = await import('../../../tools/maelstrom/node.ts')
  const logger = pino({ base: {} }, stderr)
  const clock = systemClock({ keepAlive: true })
  await runMaelstromNode({ input: stdin, output: stdout, settings, clock, logger })
}
