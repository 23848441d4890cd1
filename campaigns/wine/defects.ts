interface Defect {
  readonly cause: string
  /** Each is the start of `FILE: SUITE › TEST`. */
  readonly tests: readonly string[]
}

/** Tests that fail because Wine differs from Windows. A test that Windows cannot run declares its needs instead. */
export const WINE_DEFECTS: readonly Defect[] = []
