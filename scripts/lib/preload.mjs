// Prepares a process that runs tests, a campaign or a benchmark: `node --import ./scripts/lib/preload.mjs file.ts`. This
// file is JavaScript because it runs before the compile cache is on, where TypeScript would load Node's type stripper.
import { enableCompileCache, registerHooks } from 'node:module'
import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import './no-cloud.mjs'

const EXAMPLES = new URL('../../examples/', import.meta.url).href

// Long runs would sometimes abort; see src/workarounds/v8-flags.ts.
setFlagsFromString('--no-turbo-fast-api-calls')

// It also holds the stripped sources. It is portable so that the mutants' copies of the tree can share it.
enableCompileCache({ directory: join(import.meta.dirname, '../../.cache/compiled'), portable: true })

registerHooks({
  // The examples import `balsa-client`, which a clone does not install. `balsa` has the same exports.
  resolve(specifier, context, nextResolve) {
    const isClient = specifier === 'balsa-client' && context.parentURL?.startsWith(EXAMPLES)
    return nextResolve(isClient ? 'balsa' : specifier, context)
  },
})
