import { compileFunction } from 'node:vm'
import { readResource } from '../resources/files.ts'
import type * as Age from '../resources/packages/age.ts'
import type * as Aws from '../resources/packages/aws.ts'
import type * as Descriptors from '../resources/packages/descriptors.ts'
import type * as Grpc from '../resources/packages/grpc.ts'
import type * as GrpcAdapters from '../resources/packages/grpc-adapters.ts'
import type * as Jose from '../resources/packages/jose.ts'
import type * as Prometheus from '../resources/packages/prometheus.ts'
import type * as ProxyAgent from '../resources/packages/proxy.ts'

/** The build bundles each file in `resources/packages` with everything that it imports, so other code imports only its types. */
interface Packages {
  readonly age: typeof Age
  readonly aws: typeof Aws
  readonly descriptors: typeof Descriptors
  readonly grpc: typeof Grpc
  readonly 'grpc-adapters': typeof GrpcAdapters
  readonly jose: typeof Jose
  readonly prometheus: typeof Prometheus
  readonly proxy: typeof ProxyAgent
}

type CommonJsModule = (module: { exports: unknown }, require: (id: string) => unknown) => void

const LOADED = new Map<string, unknown>()

/** Evaluates a large package on first use. A node does this instead of `import()`, which would read the disk. */
export function loadPackage<Name extends keyof Packages>(name: Name): Packages[Name] {
  if (!LOADED.has(name)) {
    const filename = `${name}.cjs`
    const code = readResource(filename).toString()
    const define = compileFunction(code, ['module', 'require'], { filename }) as CommonJsModule
    const module = { exports: {} }
    define(module, requireBuiltin)
    LOADED.set(name, module.exports)
  }
  return LOADED.get(name) as Packages[Name]
}

function requireBuiltin(id: string): object {
  const builtin = process.getBuiltinModule(id)
  if (builtin === undefined) throw new Error(`the optional package ${id} is not part of Balsa`)
  return builtin
}
