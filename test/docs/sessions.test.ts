import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { balsaIn, realWorld } from '../cli/support/balsa.ts'
import { LiveCluster } from '../support/live-cluster.ts'
import { needs, program } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/**
 * Pages with terminal sessions: blocks of `$ balsa …` or `$ export …` and their output. The sessions on a page share
 * a new cluster.
 */
const PAGES = ['cli.md', 'jobs.md', 'history.md', 'users.md']

interface Step {
  readonly command: string
  /** The expected output. `…` matches anything. */
  readonly printed: string
}

function stepsOf(page: string): Step[] {
  const blocks = Array.from(page.matchAll(/^```console\n(.*?)^```$/gms), ([, block]) => block!)
  return blocks.flatMap((block) =>
    block
      .split(/^\$ /m)
      .slice(1)
      .map((text) => {
        const end = text.indexOf('\n')
        return { command: text.slice(0, end), printed: text.slice(end + 1).trimEnd() }
      }),
  )
}

/** Splits a command as a shell would, if it contains only words and quotes. */
function wordsOf(command: string): string[] {
  return Array.from(command.matchAll(/(?:'[^']*'|"[^"]*"|[^\s'"])+/g), ([word]) =>
    word.replaceAll(/'([^']*)'|"([^"]*)"/g, '$1$2'),
  )
}

function matches(text: string, pattern: string): boolean {
  const parts = pattern.split('…').map((part) => part.replaceAll(/[.*+?^${}()|[\]\\]/g, '\\$&'))
  return new RegExp(`^${parts.join('[^]*')}$`).test(text)
}

describe('the terminal sessions in the documentation', () => {
  for (const name of PAGES) {
    const options = name === 'jobs.md' ? needs(program('true')) : {}
    it(`in docs/${name} print the documented output`, options, async () => {
      const page = readFileSync(new URL(`../../docs/${name}`, import.meta.url), 'utf8')
      const steps = stepsOf(page)
      assert.ok(steps.length > 0)
      const dir = temporaryDirectory()
      const home = process.cwd()
      try {
        await using cluster = await LiveCluster.start(dir, 1, 'sessions')
        process.chdir(dir) // Some write files.
        const env: Record<string, string> = { BALSA_ENDPOINTS: cluster.addresses.join() }
        for (const { command, printed } of steps) {
          const [program, ...args] = wordsOf(command)
          if (program === 'export') {
            const [, name, value] = /^(\w+)=(.*)$/.exec(args[0]!)!
            env[name!] = value!
            continue
          }
          assert.equal(program, 'balsa')
          const outcome = await balsaIn(realWorld({ env }), ...args)
          const text = `${outcome.text}${outcome.errors}`.trimEnd()
          assert.ok(matches(text, printed), `$ ${command}\nprints\n${text}\nand not\n${printed}`)
        }
      } finally {
        process.chdir(home)
      }
    })
  }

  it('are parsed as a shell would parse them', () => {
    assert.deepEqual(stepsOf('```console\n$ balsa a\nb\nc\n$ balsa d\n```\n'), [
      { command: 'balsa a', printed: 'b\nc' },
      { command: 'balsa d', printed: '' },
    ])
    assert.deepEqual(wordsOf(`put 'a b' --x="c d" e`), ['put', 'a b', '--x=c d', 'e'])
    assert.ok(matches('token 12 (new)', 'token … (new)') && !matches('token 12', 'token 1'))
  })
})
