import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { Command } from 'commander'
import type { Browser, Page } from 'playwright-core'
import { fullNameOf } from '../../src/cli/examples.ts'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands, newProgram } from '../../src/cli/run.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'
import { linksOf } from '../docs/links.ts'
import { launchBrowser, BROWSER } from '../support/browser.ts'
import { needs } from '../support/needs.ts'
import { INSTALL_MS, run } from '../support/programs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { clippedParts } from './clipping.ts'
import { SEARCHES } from './searches.ts'

const ROOT = dirname(dirname(import.meta.dirname))
const PHONE = 375
const TABLET = 768
const DESKTOP = 1280

function build(root: string, ...flags: string[]): Promise<string> {
  return run(process.execPath, [join(root, 'site/main.mjs'), ...flags], { timeoutMs: INSTALL_MS })
}

/** The HTML of a built page, without the navigation. */
function contentOf(file: string): string {
  return /<main[^>]*>(.*)<\/main>/s.exec(readFileSync(join(ROOT, 'site/dist', file), 'utf8'))?.[1] ?? ''
}

/** Serves the last build on a free port. */
async function view(root: string, ...flags: string[]) {
  const args = [join(root, 'site/main.mjs'), '--view', '--port', '0', ...flags]
  const child = spawn(process.execPath, args, { env: { ...process.env, NO_COLOR: '1' } })
  const ended = once(child, 'close')
  const stop = async () => {
    child.kill()
    await ended
  }
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += String(chunk)))
  const address = () => /(http:\/\/127\.0\.0\.1:\S+)\n/.exec(output)?.[1]
  try {
    await until('the address', () => address() !== undefined, { evidence: () => output })
  } catch (error) {
    await stop()
    throw error
  }
  return { url: address()!, [Symbol.asyncDispose]: stop }
}

describe('the site', needs(BROWSER), () => {
  let browser: Browser
  let server: Awaited<ReturnType<typeof view>>

  before(async () => {
    const output = await run('npm', ['run', 'site'], { cwd: ROOT, timeoutMs: INSTALL_MS })
    assert.match(output, /To view it: npm run site -- --view\n/)
    server = await view(ROOT)
    browser = await launchBrowser()
  })

  after(async () => {
    await browser?.close()
    await server?.[Symbol.asyncDispose]()
  })

  /** Opens a page. Disposing of it fails if the browser has logged an error, such as for a missing file. */
  async function open(url: string, width = DESKTOP) {
    const page = await browser.newPage({ viewport: { width, height: 800 } })
    const errors: string[] = []
    page.on('pageerror', (error) => errors.push(String(error)))
    page.on('console', (message) => void (message.type() === 'error' && errors.push(message.text())))
    await page.goto(new URL(url, server.url).href, { waitUntil: 'networkidle' })
    return {
      page,
      async [Symbol.asyncDispose]() {
        await page.close()
        assert.deepEqual(errors, [])
      },
    }
  }

  /** Returns the addresses of the results. */
  async function search(page: Page, words: string): Promise<string[]> {
    const box = page.locator('#localsearch-input')
    if (!(await box.isVisible())) await page.getByRole('button', { name: 'Search' }).click()
    await box.clear()
    await page.locator('a.result').first().waitFor({ state: 'detached' })
    await box.fill(words)
    await page.locator('a.result').first().waitFor()
    return page.evaluate('Array.from(document.querySelectorAll("a.result"), (a) => a.getAttribute("href"))')
  }

  for (const width of [DESKTOP, PHONE]) {
    it(`finds a section of the manual at a width of ${width}`, async () => {
      await using tab = await open('/', width)
      const [first] = await search(tab.page, 'fencing tokens')
      assert.equal(first, '/docs/leases-and-locks.html#fencing-tokens')
      await tab.page.locator('a.result').first().click()
      await tab.page.locator('main #fencing-tokens').waitFor()
    })
  }

  it('finds a method of the client', async () => {
    await using tab = await open('/')
    assert.ok((await search(tab.page, 'runOnce')).includes('/api/balsa/classes/BalsaClient.html#runonce'))
  })

  it('finds pages by the words that readers use', async () => {
    await using tab = await open('/')
    // Rendering the excerpts would take most of the time.
    await tab.page.evaluate('localStorage.setItem("vitepress:local-search-detailed-list", "false")')
    const missed: string[] = []
    for (const [wanted, searches] of Object.entries(SEARCHES)) {
      for (const words of searches) {
        const top = (await search(tab.page, words)).slice(0, 3)
        if (!top.some((address) => address.startsWith(`/${wanted}`)))
          missed.push(`${words}: ${top.join(' ')}`)
      }
    }
    assert.deepEqual(missed, [], 'see site/synonyms.mjs')
  })

  it('shows its version and the commands in the navigation, even on a tablet', async () => {
    const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string }
    await using tab = await open('/', TABLET)
    assert.equal(await tab.page.locator('.VPNavBarTitle').innerText(), `Balsa ${version}`)
    assert.deepEqual(await tab.page.evaluate(clippedParts('pre, table')), [])
    await tab.page.locator('.VPNavBar').getByRole('link', { name: 'Commands' }).click()
    await tab.page.locator('main #command-reference').waitFor()
    const listed = await tab.page.locator('.VPSidebar a').allTextContents()
    for (const name of Object.keys(COMMANDS)) assert.ok(listed.includes(name), name)
  })

  it('documents every command, argument, option, default and variable', async () => {
    const { context } = fakeWorld()
    const program = newProgram(context)
    await addCommands(program, { context, exitCode: 0 }, COMMANDS)
    const variables = contentOf('commands/variables.html')
    const treeOf = (command: Command): Command[] => [command, ...command.commands.flatMap(treeOf)]
    for (const command of treeOf(program)) {
      const name = fullNameOf(command)
      const title = name === '' ? 'Global options' : `balsa ${name}`
      const section = contentOf(`commands/${name.split(' ')[0] || 'global-options'}.html`)
        .split(/(?=<h[12] )/)
        .find((html) => html.includes(`>${title} <a`))
      const shown = new Set(section?.replaceAll(/<[^>]*>/g, ' ').match(/[\w-]+/g))
      assert.ok(shown.size > 0, title)
      const help = command.createHelp()
      const definitions = [
        ...help.visibleArguments(command).map((each) => `${each.name()} ${help.argumentDescription(each)}`),
        ...command.options.flatMap((each) =>
          each.hidden ? [] : `${each.flags} ${help.optionDescription(each)}`,
        ),
      ]
      for (const word of definitions.join(' ').match(/[\w-]+/g) ?? []) {
        assert.ok(shown.has(word), `${title}: ${word}`)
        assert.ok(!word.startsWith('BALSA_') || variables.includes(word), word)
      }
    }
  })

  it('documents every entry point under its own name', () => {
    for (const page of [
      'classes/BalsaClient',
      'server/functions/startNode',
      'testing/functions/startTestCluster',
      'check/functions/check',
      'chaos/classes/ChaosRun',
    ])
      assert.ok(existsSync(join(ROOT, `site/dist/api/balsa/${page}.html`)), page)
  })

  it('has the links of docs/README.md in its sidebar', async () => {
    await using tab = await open('/')
    const listed = linksOf(readFileSync(join(ROOT, 'docs/README.md'), 'utf8'))
    assert.equal(await tab.page.locator('.VPSidebar a').count(), listed.length)
  })

  it('redirects from a moved page, and does not find it', async () => {
    await using tab = await open('/docs/slow.html')
    await tab.page.waitForURL('**/docs/operations.html#slow-requests', { waitUntil: 'networkidle' })
    await search(tab.page, 'moved')
    assert.equal(await tab.page.locator('a.result[href$="#moved"]').count(), 0)
  })

  it('shows a linked source file unchanged', async () => {
    await using tab = await open('/CONTRIBUTING.html')
    await tab.page.getByRole('link', { name: 'settings.ts' }).click()
    const source = readFileSync(join(ROOT, 'src/config/settings.ts'), 'utf8')
    assert.equal(await tab.page.locator('.source main pre').textContent(), source.trimEnd())
  })

  for (const [width, mayScroll] of [
    [DESKTOP, undefined],
    // Diagrams and tables of figures cannot be made this narrow.
    [PHONE, ':is(.language-, .language-text) pre, pre:not(.shiki), table:not(.prose)'],
  ] as const) {
    it(`cuts off no code or table at a width of ${width}`, async () => {
      await using tab = await open('/', width)
      // Vue must have hydrated the page before its content is replaced.
      await tab.page.waitForFunction(`'__vue_app__' in document.querySelector('#app')`)
      const files = readdirSync(join(ROOT, 'site/dist'), { recursive: true, encoding: 'utf8' })
      const clipped: string[] = []
      for (const file of files.filter((file) => file.endsWith('.html'))) {
        // The pages share their frame, and loading it for each would take most of the time.
        const show = `document.querySelector('main').innerHTML = ${JSON.stringify(contentOf(file))}`
        const parts = await tab.page.evaluate<string[]>(`${show}; ${clippedParts(mayScroll)}`)
        clipped.push(...parts.map((part) => `${file}: ${part}`))
      }
      assert.deepEqual(clipped, [])
    })
  }

  /** A project with two pages and one export, which builds much faster than the real one. */
  function smallProject(readme: string): string {
    const root = temporaryDirectory()
    const filter = (path: string) => !['node_modules', 'dist', '.cache'].includes(basename(path))
    for (const dir of ['site', 'scripts'])
      cpSync(join(ROOT, dir), join(root, dir), { recursive: true, filter })
    for (const dir of ['node_modules', 'site/node_modules'])
      symlinkSync(join(ROOT, dir), join(root, dir), 'junction')
    const files = {
      'package.json': JSON.stringify({
        name: 'small',
        version: '1.0.0',
        exports: { '.': { default: './dist/index.js' } },
      }),
      'tsconfig.build.json': JSON.stringify({ compilerOptions: { types: [] }, include: ['src'] }),
      'src/index.ts': 'export const answer = 42\n',
      'site/commands.mjs': `
        import { mkdirSync, writeFileSync } from 'node:fs'
        mkdirSync(process.argv[2], { recursive: true })
        writeFileSync(process.argv[2] + '/index.md', '# Commands')
        writeFileSync(process.argv[2] + '/sidebar.json', '[]')`,
      'site/redirects.mjs': 'export const REDIRECTS = {}\n',
      'README.md': readme,
      'SECURITY.md': '# Security\n\n## What’s `--safe`?\n',
      'docs/README.md': '# Documentation\n\n## Start\n\n- [Overview](../README.md)\n',
    }
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, path)), { recursive: true })
      writeFileSync(join(root, path), text)
    }
    return root
  }

  it('fails to build with a broken link or anchor, and names each', async () => {
    const links = ['docs/gone.md', 'src/gone.ts', 'SECURITY.md#gone', '#gone', 'SECURITY.md#whats---safe']
    const root = smallProject(`# Small\n\n${links.map((link) => `[a](${link})`).join(' ')}\n`)
    await assert.rejects(build(root), ({ message }: Error) => {
      assert.match(message, /exit code 1\n/)
      assert.deepEqual(message.match(/\S+ no such .*/g), [
        '/docs/gone.html: no such file, linked from index.html',
        '/src/gone.ts: no such file, linked from index.html',
        '/SECURITY.html#gone: no such heading, linked from index.html',
        '/index.html#gone: no such heading, linked from index.html',
      ])
      return true
    })
    assert.ok(!existsSync(join(root, 'site/dist')))
  })

  it('works below a path, and leaves braces alone', async () => {
    const root = smallProject('# Small\n\n{{ a }} `{{ .b }}` [source](src/index.ts)\n')
    await build(root, '--base', '/manual/')
    await using below = await view(root, '--base', '/manual/')
    await using tab = await open(below.url)
    assert.equal(await tab.page.locator('main p').textContent(), '{{ a }} {{ .b }} source')
    await tab.page.getByRole('link', { name: 'source' }).click()
    await tab.page.getByText('export const answer').waitFor()
    assert.equal(tab.page.url(), `${below.url}src/index.ts.html`)
  })
})
