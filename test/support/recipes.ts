import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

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
