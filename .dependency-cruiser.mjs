// The import rules, checked by `npm run verify`. docs/architecture.md explains them.
import { readFileSync } from 'node:fs'

const CORE = ['kv', 'wire', 'raft']
const REPLICA = ['replica', 'watch', 'config', 'health', ...CORE]
const API = ['coordination', 'telemetry', 'requests', 'rpc', ...REPLICA]

/** The directories that each directory of `src` may import, besides itself. */
export const LAYERS = {
  raft: [],
  resources: [],
  workarounds: ['resources'],
  outbound: ['workarounds', 'resources'],
  wire: ['raft'],
  rpc: ['wire'],
  health: ['wire'],
  coordination: ['wire'],
  kv: ['wire', 'raft'],
  watch: ['kv', 'wire'],
  config: ['outbound', ...CORE],
  storage: CORE,
  transport: ['rpc', 'wire', 'raft'],
  client: ['coordination', 'health', 'rpc', 'wire'],
  replica: ['coordination', 'transport', 'storage', 'config', 'watch', 'health', ...CORE],
  requests: ['transport', 'rpc', ...REPLICA],
  backup: ['outbound', 'replica', 'storage', ...CORE],
  telemetry: ['outbound', 'requests', 'transport', 'rpc', ...REPLICA],
  api: ['storage', 'transport', ...API],
  console: ['api', 'storage', 'transport', ...API],
  standby: ['client', 'api', 'storage', 'rpc', ...REPLICA],
  server: ['client', 'console', 'standby', 'backup', 'api', 'transport', 'storage', ...API],
  testing: ['client', 'server', 'config', 'kv'],
  'tools/check': [],
  'tools/chaos': ['client', 'tools/check'],
  'tools/maelstrom': ['transport', 'storage', ...REPLICA],
  cli: ['backup', 'client', 'server', 'config', 'health', 'storage', 'tools'],
}

const COMMON = '^src/common/'
const RAFT = '^src/raft/'

const { bin, exports } = JSON.parse(readFileSync(new URL('package.json', import.meta.url), 'utf8'))
const ENTRY_POINTS = [
  ...Object.values(bin),
  ...Object.values(exports).flatMap((entry) => entry.default ?? []),
]
  .map((path) => path.replace(/^(\.\/)?dist\/(.*)\.js$/, '^src/$2\\.ts$$'))
  .concat('^src/console/ui/main\\.tsx$')

/** @param {string} from @param {string} to */
const allow = (from, to) => ({ from: { path: from }, to: { path: to } })

/** @param {string} from @param {string} to */
const allowTypes = (from, to) => ({
  from: { path: from },
  to: { path: to, dependencyTypes: ['type-only', 'type-import'] },
})

/** @type {import('dependency-cruiser').IConfiguration} */
export default {
  allowedSeverity: 'error',
  allowed: [
    ...Object.entries(LAYERS).map(([layer, imports]) =>
      allow(`^src/${layer}/`, `^src/(${[layer, ...imports].join('|')})/`),
    ),
    allow('^(bench|campaigns)/', '.'),
    { from: { pathNot: RAFT }, to: { path: COMMON } },
    allow('^src/(backup|console|requests|server|standby|telemetry)/', '^src/resources/'),
    allow('^src/(backup|cli|requests|server|standby|storage|telemetry|tools)/', '^src/workarounds/'),
    allow('^src/resources/packages/grpc-adapters\\.ts$', '^src/rpc/grpc-js/'),
    allow('^src/resources/packages/descriptors\\.ts$', '^src/server/descriptors\\.ts$'),
    // Packages and Node's own modules.
    { from: { pathNot: RAFT }, to: { path: 'node_modules/' } },
    { from: { pathNot: RAFT }, to: { dependencyTypes: ['core'] } },
    allow('^src/index\\.ts$', '^src/client/'),
    allow('^src/grpc-js\\.ts$', '^src/(client/|index\\.ts$)'),
    allow('^src/testing/', '^src/index\\.ts$'),
    allowTypes('^src/index\\.ts$', '^src/rpc/message-stream\\.ts$'),
    allow('^src/client/dispatch/', '^src/raft/send-window\\.ts$'),
    allowTypes('^src/client/', '^src/raft/types\\.ts$'),
    allowTypes('^src/tools/chaos/', '^src/wire/cluster\\.ts$'),
  ],
  forbidden: [
    { name: 'no-circular', severity: 'error', from: {}, to: { circular: true } },
    {
      name: 'no-circular-campaigns',
      comment: 'These directories import each other. Move what they share into one of them.',
      severity: 'error',
      scope: 'folder',
      from: { path: '^campaigns/' },
      to: { circular: true },
    },
    {
      name: 'no-campaigns-in-bench',
      comment: 'The campaigns import bench. Move what both need there.',
      severity: 'error',
      from: { path: '^bench/' },
      to: { path: '^campaigns/' },
    },
    {
      name: 'old-levels-only-for-stored-data',
      comment:
        'No cluster runs below the oldest level. Only code that reads stored data may know the lower ones.',
      severity: 'error',
      from: { path: '^src/', pathNot: '^src/(kv|backup|storage)/' },
      to: { path: '^src/kv/old-levels\\.ts$' },
    },
    {
      name: 'no-unreachable',
      comment: 'No entry point imports this file. Delete it, or move it to test.',
      severity: 'error',
      from: { path: ENTRY_POINTS },
      to: { path: '^src/', pathNot: [ENTRY_POINTS, '\\.d\\.ts$'].flat(), reachable: false },
    },
  ],
  options: {
    // Type imports count too.
    tsPreCompilationDeps: true,
    doNotFollow: { path: ['node_modules', '^(dist|examples|explore|scripts|test)/'] },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'node', 'types', 'default'],
      mainFields: ['main', 'types'],
    },
  },
}
