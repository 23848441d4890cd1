// The modules of the API reference. This file is also a TypeDoc plugin, which names them.
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const ROOT = dirname(import.meta.dirname)

/** @type {{ name: string, exports: Record<string, { default?: string }> }} */
const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))

/** Every entry point of the package: the name that programs import, and its source file. */
export const ENTRY_POINTS = Object.entries(manifest.exports).flatMap(([path, { default: built }]) =>
  // That entry point has the types of the main one.
  built === undefined || path === './grpc-js'
    ? []
    : {
        name: manifest.name + path.slice(1),
        source: join(ROOT, built.replace(/^\.\/dist\/(.*)\.js$/, 'src/$1.ts')),
      },
)

/**
 * TypeDoc would name each module after its file. It creates them in the order of its entry points.
 *
 * @param {{ converter: { on(event: string, listener: (context: { project: { children: { name: string }[] } }) => void): void } }} app
 */
export function load(app) {
  app.converter.on('resolveBegin', ({ project }) => {
    for (const [index, module] of project.children.entries()) module.name = ENTRY_POINTS[index]?.name ?? ''
  })
}
