// `node --import ./scripts/lib/erase-types.mjs file.ts` runs TypeScript by stripping its types. Stack traces keep the
// source line numbers. Node 22.18 and later can do this natively, but not for `using`.
import { setFlagsFromString } from 'node:v8'
import { registerHooks } from './module-hooks.mjs'
import './no-cloud.mjs'

process.setSourceMapsEnabled(true)
await registerHooks(new URL('erase-types-hook.mjs', import.meta.url))
// Long runs would sometimes abort; see src/workarounds/v8-flags.ts.
if (/^2[56]\./.test(process.versions.node)) setFlagsFromString('--no-turbo-fast-api-calls')
