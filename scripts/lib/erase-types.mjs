// `node --import ./scripts/lib/erase-types.mjs file.ts` runs TypeScript by stripping its types. Stack traces keep the
// source line numbers. Node 22.18 and later can do this natively, but not for `using`.
import { register } from 'node:module'
import './no-cloud.mjs'

process.setSourceMapsEnabled(true)
register('./erase-types-hook.mjs', import.meta.url)
