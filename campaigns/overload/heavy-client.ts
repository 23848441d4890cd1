// A process that runs one scenario on request, and sends back the outcome.
import { once } from 'node:events'
import { setPriority } from 'node:os'
import type { Target } from './scenario.ts'
import { SCENARIOS } from './scenarios.ts'

/** The argument of the process, as JSON. */
export interface HeavyClientOptions extends Target {
  readonly name: string
}

const options = JSON.parse(process.argv[2]!) as HeavyClientOptions
process.once('disconnect', () => process.exit())
const { run, needsLibrary } = SCENARIOS.find(({ name }) => name === options.name)!
// Loading the library takes a second, which must not count as the scenario's time.
if (needsLibrary) await import('../../src/index.ts')
// A real client has its own machine. The lowest priority would starve it instead of loading the nodes.
setPriority(10)
process.send!('ready')
await once(process, 'message')
process.send!(await run(options).catch((error: Error) => `failed: ${error.message}`), () => process.exit())
