// `node --import ./scripts/lib/erase-types.mjs file.ts` runs TypeScript by stripping its types. Stack traces keep the
// source line numbers. Node 22.18 and later can do this natively, but not for `using`.
import { registerHooks } from './module-hooks.mjs'
import './no-cloud.mjs'

process.setSourceMapsEnabled(true)
await registerHooks(new URL('erase-types-hook.mjs', import.meta.url))
