import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { Command } from 'commander'
import { normalizeArgs } from '../../src/cli/command-line.ts'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands } from '../../src/cli/run.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'
import { grepProject, projectFiles } from '../support/project-files.ts'

const ROOT = dirname(dirname(import.meta.dirname))

/** The code in a page: code blocks and inline code. */
function codeOf(text: string): string[] {
  const blocks = Array.from(text.matchAll(/^ *```\w*\n(.*?)^ *```$/gms), ([, block]) => block!)
  const rest = text.replaceAll(/^ *```\w*\n.*?^ *```$/gms, '')
  return [...blocks, ...Array.from(rest.matchAll(/`([^`]+)`/g), ([, span]) => span!)]
}

/** The text after `start` in every command that starts with it. */
function after(start: string, code: readonly string[]): string[] {
  const pattern = new RegExp(`(?:^|[\\n;|&(] *|\\$ )${start} ([a-z][\\w:-]*)`, 'g')
  return code.flatMap((text) => Array.from(text.matchAll(pattern), ([, name]) => name!))
}

/** Returns a function that checks whether a name is a `balsa` command or alias. */
async function knownToBalsa(): Promise<(name: string) => boolean> {
  const program = new Command()
  await addCommands(program, { context: fakeWorld().context, exitCode: 0 }, COMMANDS)
  const names = ['help', ...program.commands.map((command) => command.name())]
  return (name) => names.includes(name) || names.includes(normalizeArgs([name, 'a', 'b'], program)[0]!)
}

describe('the commands in the documentation', () => {
  const pages = projectFiles(/\.md$/)
  const code = pages.flatMap((page) => codeOf(readFileSync(join(ROOT, page), 'utf8')))
  const { scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
    scripts: Record<string, string>
  }

  it('are balsa commands', async () => {
    const isKnown = await knownToBalsa()
    // A file header such as `balsa changes 1` is not a command.
    const commands = code.filter((text) => !/^balsa (backup|base|changes) \d+$/.test(text))
    const named = after('balsa', commands)
    assert.ok(named.length > 50)
    assert.deepEqual(
      named.filter((name) => !isKnown(name)),
      [],
    )
  })

  it('are package scripts', () => {
    const named = after('npm run', code)
    assert.ok(named.length > 20)
    assert.deepEqual(
      named.filter((name) => scripts[name] === undefined),
      [],
    )
  })

  it('do not refer to doc pages in their help, since the image has none', async () => {
    for (const name of ['help', ...Object.keys(COMMANDS)]) {
      const world = fakeWorld()
      await world.run(...(name === 'help' ? [name] : ['help', name]))
      assert.match(world.stdout.text, /Usage: /)
      assert.doesNotMatch(world.stdout.text, /docs\//, name)
    }
  })

  it('do not refer to doc pages in their messages', () => {
    const named = grepProject(/docs\/[a-z-]+\.md/, /^src\/.*\.tsx?$/)
    const outsideComments = named.filter((line) => !/^[^:]+:\d+: *(\/\/|\/?\*)/.test(line))
    assert.deepEqual(outsideComments, [])
  })

  it('are found wherever they appear', () => {
    assert.deepEqual(codeOf('Say `balsa a`:\n\n```sh\nbalsa b\n```\n'), ['balsa b\n', 'balsa a'])
    assert.deepEqual(after('balsa', ['balsa a', 'x | balsa b\n$ balsa c', '(balsa d)', 'my-balsa e']), [
      ...['a', 'b', 'c', 'd'],
    ])
  })
})
