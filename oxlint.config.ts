import { defineConfig } from 'oxlint'

const PURE_CORE = 'This decision logic has no clock, I/O, promises or unseeded randomness.'
const IMPURE_GLOBALS = [
  ...['Date', 'Temporal', 'performance', 'process', 'globalThis', 'console', 'Buffer', 'Promise', 'crypto'],
  ...['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask', 'require'],
]

const WORKAROUND = 'Put this in src/workarounds, with a row in docs/workarounds.md.'

/** The rules against using a value of type `any`. */
const UNSAFE = ['argument', 'assignment', 'call', 'member-access', 'return'].map(
  (use) => `typescript/no-unsafe-${use}`,
)

function all(rules: readonly string[], severity: 'error' | 'off'): Record<string, 'error' | 'off'> {
  return Object.fromEntries(rules.map((rule) => [rule, severity]))
}

export default defineConfig({
  plugins: ['typescript'],
  jsPlugins: ['./scripts/checks/lint-plugin.ts'],
  options: { typeAware: true, reportUnusedDisableDirectives: 'error' },
  ignorePatterns: ['.dependency-cruiser.mjs'],
  categories: { correctness: 'error' },
  rules: {
    ...all(['eqeqeq', 'no-array-constructor', 'no-console', 'no-duplicate-imports', 'no-var'], 'error'),
    ...all(['prefer-const', 'prefer-rest-params', 'prefer-spread', ...UNSAFE], 'error'),
    // These report idioms that the code uses on purpose.
    ...all(
      ['no-control-regex', 'no-sparse-arrays', 'no-unused-private-class-members', 'require-yield'],
      'off',
    ),
    'typescript/no-meaningless-void-operator': 'off',
    'typescript/no-misused-spread': 'off',
    'typescript/require-array-sort-compare': 'off',
    'no-unused-vars': ['error', { ignoreUsingDeclarations: true }],
    'typescript/ban-ts-comment': 'error',
    'typescript/consistent-type-imports': 'error',
    'typescript/no-empty-object-type': 'error',
    'typescript/no-explicit-any': 'error',
    'typescript/no-import-type-side-effects': 'error',
    'typescript/no-misused-promises': 'error',
    'typescript/no-namespace': 'error',
    'typescript/no-require-imports': 'error',
    'typescript/no-unnecessary-type-assertion': 'error',
    'typescript/no-unnecessary-type-constraint': 'error',
    'typescript/no-unsafe-enum-comparison': 'error',
    'typescript/no-unsafe-function-type': 'error',
    'typescript/only-throw-error': 'error',
    'typescript/restrict-plus-operands': 'error',
    'typescript/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
  },
  overrides: [
    {
      files: ['src/cli/**', '{bench,campaigns,explore,examples,scripts,site,test}/**'],
      rules: { 'no-console': 'off' },
    },
    {
      // Unlike no-console, this also catches `const { log } = console`.
      files: ['src/**'],
      excludeFiles: ['src/cli/**'],
      rules: { 'no-restricted-globals': ['error', 'console'] },
    },
    {
      // The core, whose rule below replaces this one, can import no built-in module at all.
      files: ['src/**'],
      excludeFiles: ['src/workarounds/**'],
      rules: {
        // Unlike no-restricted-imports, this also catches `import()` and `process.getBuiltinModule`.
        'balsa/no-restricted-syntax': [
          'error',
          { selector: 'Literal[value=/^(node:)?vm$/]', message: WORKAROUND },
          { selector: 'Identifier[name=/^(setFlagsFromString|createRequire)$/]', message: WORKAROUND },
        ],
      },
    },
    {
      files: [
        'src/raft/**',
        'src/client/search/{last-errors,leader-routes,search,topology}.ts',
        'src/replica/peers/admission.ts',
      ],
      rules: {
        'no-restricted-globals': ['error', ...IMPURE_GLOBALS.map((name) => ({ name, message: PURE_CORE }))],
        'no-restricted-properties': ['error', { object: 'Math', property: 'random', message: PURE_CORE }],
        'balsa/no-restricted-syntax': [
          'error',
          { selector: ':function[async=true], AwaitExpression', message: PURE_CORE },
          {
            selector: `:matches(TSTypeReference, TSTypeQuery) > Identifier[name=/^(${IMPURE_GLOBALS.join('|')})$/]`,
            message: PURE_CORE,
          },
        ],
      },
    },
    // The data that plain JavaScript parses is untyped.
    { files: ['{scripts,site}/**/*.mjs'], rules: all(UNSAFE, 'off') },
    {
      files: ['test/**', 'examples/**/*.test.ts'],
      rules: {
        // node:test's describe and it return promises that need not be awaited.
        'typescript/no-floating-promises': [
          'error',
          {
            allowForKnownSafeCalls: [
              {
                from: 'package',
                name: ['describe', 'it', 'test', 'before', 'after', 'beforeEach', 'afterEach'],
                package: 'node:test',
              },
            ],
          },
        ],
      },
    },
    {
      // These load their clients from protos at run time, or import packages that are not installed here.
      files: ['examples/grpc-js/**', 'test/packages/runners/**', 'site/.vitepress/theme/**'],
      rules: all([...UNSAFE, 'typescript/no-require-imports'], 'off'),
    },
  ],
})
