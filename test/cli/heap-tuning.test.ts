import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Command } from 'commander'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands } from '../../src/cli/run.ts'
import { fakeWorld } from './support/fake-context.ts'

/** Runs a command line with its action replaced, and returns what happened in order. */
async function eventsOf(line: string): Promise<string[]> {
  const events: string[] = []
  const context = { ...fakeWorld().context, tuneHeap: () => void events.push('tune') }
  const program = new Command().exitOverride()
  await addCommands(program, { context, exitCode: 0 }, COMMANDS)
  const replaceActions = (command: Command): void => {
    for (const option of command.options) option.makeOptionMandatory(false)
    for (const argument of command.registeredArguments) argument.argOptional()
    command.action(() => void events.push(command.name()))
    command.commands.forEach(replaceActions)
  }
  program.commands.forEach(replaceActions)
  await program.parseAsync(line.split(' '), { from: 'user' })
  return events
}

describe('the heap', () => {
  const commands = ['copy', 'move', 'export', 'import', 'changes', 'backup', 'restore', 'recover', 'follow']
  for (const line of [...commands, 'archive verify', 'backup verify'])
    it(`is tuned before \`${line}\``, async () => {
      assert.deepEqual(await eventsOf(line), ['tune', line.split(' ').at(-1)])
    })

  // Only the first tuning counts, and that of a node must use its --memory.
  for (const name of ['get', 'status', 'serve'])
    it(`is left alone before \`${name}\``, async () => {
      assert.deepEqual(await eventsOf(name), [name])
    })
})
