// ESLint's rule `no-restricted-syntax`, which oxlint lacks.

interface Context {
  readonly options: readonly { readonly selector: string; readonly message: string }[]
  report(problem: { node: unknown; message: string }): void
}

const noRestrictedSyntax = {
  meta: { schema: false },
  create: (context: Context): Record<string, (node: unknown) => void> =>
    Object.fromEntries(
      context.options.map(({ selector, message }) => [
        selector,
        (node: unknown) => context.report({ node, message }),
      ]),
    ),
}

export default { meta: { name: 'balsa' }, rules: { 'no-restricted-syntax': noRestrictedSyntax } }
