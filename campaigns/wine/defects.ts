interface Defect {
  readonly cause: string
  /** Each is the start of `FILE: SUITE › TEST`. */
  readonly tests: readonly string[]
}

/** Tests that fail because Wine differs from Windows. A test that Windows cannot run declares its needs instead. */
export const WINE_DEFECTS: readonly Defect[] = [
  {
    cause: 'no junctions',
    tests: [
      'test/docs/recipes.test.ts:',
      ...['runs', 'gives', 'follows', 'uses', 'tests'].map(
        (verb) => `test/docs/readme.test.ts: the README › ${verb} `,
      ),
    ],
  },
  {
    cause: 'a deleted file keeps its name until it is closed',
    tests: ['test/backup/etcd-snapshot/external-sort.test.ts: temporary files › have no name'],
  },
  {
    cause: 'the build is made on Linux',
    tests: ['test/cli/start-up.test.ts: startup of put and get › has bytecode'],
  },
]
