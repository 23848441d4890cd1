// `npm run site` builds the manual and the references into a static site. The tools run as programs and are never
// imported, so that `npm run verify` can check this directory without them.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { parseArgs } from 'node:util'
import { takeLock } from '../scripts/lib/lock.mjs'
import { runNpm } from '../scripts/lib/setup.ts'
import { RUN_TYPESCRIPT } from '../scripts/lib/typescript.mjs'
import { brokenLinks } from './links.mjs'
import { writePages } from './pages.mjs'

const SITE = import.meta.dirname
const ROOT = dirname(SITE)
const CACHE = join(SITE, '.cache')
const PAGES = join(CACHE, 'pages')
const UNCHECKED = join(CACHE, 'unchecked')
const OUTPUT = join(SITE, 'dist')

const USAGE = `Usage: npm run site -- [options]

Builds the documentation into site/dist. Fails if a link is broken.

Options:
  --base PATH    the path that the site is served under, such as /balsa/ (default: /)
  --view         serve the last build on 127.0.0.1, and build only if there is none
  --port NUMBER  the port for --view, or 0 for any (default: 4173)`

const { base, view, port } = parseOptions()
try {
  mkdirSync(CACHE, { recursive: true })
  if (!view || !existsSync(OUTPUT)) await build()
  else await install()
  if (view) await serve()
  else {
    const flags = base === '/' ? '' : ` --base ${base}`
    console.log(`The site is in ${relative(ROOT, OUTPUT)}. To view it: npm run site -- --view${flags}`)
  }
} catch (error) {
  console.error(`site: ${error instanceof Error ? error.message : String(error)}`)
  process.exitCode = 1
}

function parseOptions() {
  try {
    const { values } = parseArgs({
      options: {
        base: { type: 'string', default: '/' },
        view: { type: 'boolean', default: false },
        port: { type: 'string', default: '4173' },
        help: { type: 'boolean', default: false },
      },
    })
    if (values.help) {
      console.log(USAGE)
      process.exit(0)
    }
    if (!/^\/([\w.-]+\/)*$/.test(values.base))
      throw new TypeError(`--base must be a path that starts and ends with a slash, got ${values.base}`)
    if (!/^\d+$/.test(values.port) || Number(values.port) > 65_535)
      throw new TypeError(`--port must be a number from 0 to 65535, got ${values.port}`)
    return values
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\n${USAGE}`)
    process.exit(2)
  }
}

async function build() {
  const release = await takeLock(join(CACHE, 'build.lock'), {
    onWait: (pid) => console.log(`site: waiting for another build (pid ${pid})`),
  })
  try {
    await install()
    rmSync(PAGES, { recursive: true, force: true })
    await step('writing the command reference', () =>
      execFileSync(process.execPath, [
        ...RUN_TYPESCRIPT,
        join(SITE, 'commands.mjs'),
        join(PAGES, 'commands'),
      ]),
    )
    await step('writing the API reference', () => run('typedoc/bin/typedoc', '--out', join(PAGES, 'api')))
    await step('collecting the pages', () => writePages(ROOT, PAGES))
    await step('rendering, which takes about a minute', () =>
      run('vitepress/bin/vitepress.js', 'build', '--base', base, '--outDir', UNCHECKED),
    )
    await step('checking the links', () => {
      const broken = brokenLinks(UNCHECKED, base)
      if (broken.length > 0) throw new Error(`broken links:\n  ${broken.join('\n  ')}`)
    })
    rmSync(OUTPUT, { recursive: true, force: true })
    renameSync(UNCHECKED, OUTPUT)
  } finally {
    release()
  }
}

async function install() {
  const locked = readFileSync(join(SITE, 'package-lock.json'))
  // Written last, so an interrupted installation is repeated.
  const installed = join(SITE, 'node_modules', '.installed-lock.json')
  if (existsSync(installed) && readFileSync(installed).equals(locked)) return
  await step('installing VitePress and TypeDoc', async () => {
    const flags = ['--include=dev', '--ignore-scripts', '--prefer-offline', '--loglevel=error']
    const code = await runNpm(['ci', ...flags], SITE)
    if (code !== 0) throw new Error(`npm ci failed with exit code ${code}`)
  })
  writeFileSync(installed, locked)
}

async function serve() {
  // `vitepress preview` would listen on every interface.
  await run('vite/bin/vite.js', 'preview', '--host', '127.0.0.1', '--port', port, '--base', base)
}

/**
 * @param {string} what
 * @param {() => unknown} work
 */
async function step(what, work) {
  const startedAt = performance.now()
  console.log(`site: ${what} …`)
  await work()
  console.log(`site: done in ${((performance.now() - startedAt) / 1000).toFixed(1)} s`)
}

/**
 * Runs one of the tools, and stops it if this process is told to stop.
 *
 * @param {string} tool its path in `node_modules`
 * @param {string[]} args
 */
async function run(tool, ...args) {
  const child = spawn(process.execPath, [join(SITE, 'node_modules', tool), ...args], {
    cwd: SITE,
    stdio: ['ignore', 'inherit', 'inherit'],
  })
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP']
  const stop = () => child.kill()
  for (const signal of signals) process.on(signal, stop)
  const [code] = await once(child, 'close')
  for (const signal of signals) process.off(signal, stop)
  if (child.killed) process.exit(130)
  if (code !== 0) throw new Error(`${tool.split('/')[0]} failed; see the errors above`)
}
