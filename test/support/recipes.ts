import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { BalsaClient, Mirror } from '../../src/index.ts'

/** The recipe functions, as tests call them. */
export interface Recipes {
  readonly 'Live configuration': {
    readonly followConfig: (
      client: BalsaClient,
      apply: (settings: Map<string, string>) => void,
    ) => Promise<Mirror>
  }
  readonly 'Service discovery': {
    readonly register: (
      client: BalsaClient,
      service: string,
      address: string,
      stop: AbortSignal,
    ) => Promise<void>
    readonly serversOf: (client: BalsaClient, service: string) => Promise<Mirror>
  }
  readonly 'Job queue': {
    readonly work: (
      client: BalsaClient,
      doJob: (job: string) => Promise<void>,
      stop: AbortSignal,
    ) => Promise<void>
  }
  readonly 'Leader election': {
    readonly runScheduler: (
      client: BalsaClient,
      address: string,
      schedule: (signal: AbortSignal) => Promise<void>,
      stop: AbortSignal,
    ) => Promise<void>
    readonly leaderAddress: (client: BalsaClient) => Promise<string | undefined>
  }
  readonly 'node-cron': {
    readonly scheduleOnce: (
      client: BalsaClient,
      name: string,
      when: string,
      job: () => void,
    ) => { destroy(): unknown }
  }
  readonly 'Seats and stock': {
    readonly takeSeat: (client: BalsaClient, event: string, user: string, seats: number) => Promise<boolean>
    readonly takeStock: (client: BalsaClient, items: Record<string, number>) => Promise<boolean>
  }
  readonly Deduplication: {
    readonly isFirst: (client: BalsaClient, id: string) => Promise<boolean>
  }
  readonly 'Skip unchanged writes': {
    readonly putIfChanged: (client: BalsaClient, key: string, value: string) => Promise<boolean>
  }
  readonly 'Fencing tokens': {
    readonly ReportStore: new () => { readonly text: string }
    readonly report: (client: BalsaClient, store: object, make: () => Promise<string>) => Promise<void>
  }
}

const PAGES = ['recipes.md', 'leases-and-locks.md']
const LIBRARY = new URL('../../src/index.ts', import.meta.url)

/**
 * Writes the modules of docs/recipes.md and docs/leases-and-locks.md, the code blocks that export something, to `DIR/HEADING.ts`,
 * where they find the library as `balsa-client`. Returns the headings above them.
 */
export async function writeRecipes(dir: string): Promise<string[]> {
  const library = join(dir, 'node_modules/balsa-client')
  await mkdir(library, { recursive: true })
  await writeFile(join(dir, 'package.json'), '{ "type": "module" }')
  await writeFile(join(library, 'package.json'), '{ "type": "module", "exports": "./index.js" }')
  await writeFile(join(library, 'index.js'), `export * from '${LIBRARY.href}'\n`)
  for (const name of ['node-cron', '@nestjs'])
    await symlink(
      fileURLToPath(new URL(`../../node_modules/${name}`, import.meta.url)),
      join(dir, 'node_modules', name),
      'junction',
    )
  const headings: string[] = []
  const pages = PAGES.map((page) => readFile(new URL(`../../docs/${page}`, import.meta.url), 'utf8'))
  for (const section of (await Promise.all(pages)).join('\n').split(/^## /m)) {
    const heading = section.slice(0, section.indexOf('\n'))
    for (const [, code = ''] of section.matchAll(/^```ts\n(.*?)^```$/gms)) {
      if (!/^export /m.test(code)) continue
      headings.push(heading)
      await writeFile(join(dir, `${heading}.ts`), code)
    }
  }
  return headings
}
