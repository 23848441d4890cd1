import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import axe from 'axe-core'
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core'
import type { Condition } from './needs.ts'

const CHROMIUM =
  process.env.BALSA_CHROMIUM ??
  ['chromium', 'chromium-browser', 'google-chrome']
    .flatMap((name) => (process.env.PATH ?? '').split(delimiter).map((folder) => join(folder, name)))
    .find((path) => existsSync(path))

export const BROWSER: Condition = {
  what: 'Chromium, on the PATH or in BALSA_CHROMIUM',
  isMet: CHROMIUM !== undefined,
}

/** Starts a headless Chromium in which `.test` names resolve to loopback and no other names resolve. */
export function launchBrowser(): Promise<Browser> {
  if (!BROWSER.isMet) throw new Error(`this needs ${BROWSER.what}`)
  const names = 'MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost'
  return chromium.launch({
    executablePath: CHROMIUM,
    args: [`--host-resolver-rules=${names}`, '--no-proxy-server'],
  })
}

/** The console in a tab. Disposing of it closes the tab, and fails if the browser has logged an error. */
export interface Tab extends AsyncDisposable {
  readonly page: Page
}

export interface TabOptions extends BrowserContextOptions {
  /** Errors that the test provokes. The browser logs one for each request that fails. */
  readonly expectedErrors?: RegExp
}

/** Opens the console of the node at `host:port` or `https://host:port`, at a route such as `keys?prefix=app/`. */
export async function openConsole(
  browser: Browser,
  address: string,
  route = '',
  { expectedErrors, ...options }: TabOptions = {},
): Promise<Tab> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, locale: 'en-US', ...options })
  const errors: string[] = []
  page.on('pageerror', (error) => errors.push(String(error.stack)))
  page.on('console', (message) => {
    if (message.type() === 'error' && !expectedErrors?.test(message.text())) errors.push(message.text())
  })
  await page.goto(`${address.includes('://') ? '' : 'http://'}${address}/console#/${route}`)
  return {
    page,
    async [Symbol.asyncDispose]() {
      await page.close()
      assert.deepEqual(errors, [], "errors in the browser's log")
    },
  }
}

/** Fails if axe finds something serious in the page as it is now, dark or light. */
export async function assertAccessible(page: Page): Promise<void> {
  await page.evaluate(axe.source)
  for (const colorScheme of ['dark', 'light'] as const) {
    // During a transition, contrast would be unpredictable.
    await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' })
    const violations = await page.evaluate<axe.Result[]>('axe.run().then((results) => results.violations)')
    const serious = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical')
    assert.deepEqual(
      serious.flatMap(({ help, nodes }) => nodes.map(({ html }) => `${colorScheme}: ${help}: ${html}`)),
      [],
    )
  }
}
