// The program behind `npm run protos`, which rewrites the files that are derived from protos/balsa/v1.
import { readFileSync, writeFileSync } from 'node:fs'
import { applicationProto } from './application-proto.mjs'
import { referencePage } from './reference.mjs'

const page = new URL('../../docs/api-reference.md', import.meta.url)
writeFileSync(page, referencePage(readFileSync(page, 'utf8')))
writeFileSync(new URL('../../api/balsa.proto', import.meta.url), applicationProto())
console.log('Wrote api/balsa.proto and docs/api-reference.md.')
