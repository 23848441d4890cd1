import { ENTRY_POINTS } from './entry-points.mjs'

export default {
  name: 'API reference',
  entryPoints: ENTRY_POINTS.map(({ source }) => source.replaceAll('\\', '/')),
  alwaysCreateEntryPointModule: true,
  sortEntryPoints: false,
  tsconfig: '../tsconfig.build.json',
  plugin: ['typedoc-plugin-markdown', './entry-points.mjs'],
  // `npm run verify` checks the types.
  skipErrorChecking: true,
  excludeInternal: true,
  // Otherwise, each class repeats the members of EventEmitter or Error.
  excludeExternals: true,
  // Links to the source would need the repository's address.
  disableSources: true,
  readme: 'none',
  treatWarningsAsErrors: true,
  logLevel: 'Warn',
  // Some public types refer to internal ones, which would pull in much of the server.
  validation: { notExported: false },

  entryFileName: 'index',
  hidePageHeader: true,
  parametersFormat: 'table',
  propertiesFormat: 'table',
  typeDeclarationFormat: 'table',
  tableColumnSettings: { hideModifiers: true, hideInherited: true, hideOverrides: true, hideSources: true },
}
