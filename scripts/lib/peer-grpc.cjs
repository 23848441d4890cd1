// Takes the place of `@grpc/grpc-js` in the library's bundles, where it is an optional peer dependency. It is CommonJS,
// because a failed `import` cannot be caught, and the bundlers of applications do not follow `createRequire`.
/* oxlint-disable typescript/no-require-imports */

/** @param {string} problem @param {ErrorOptions} [options] */
function unusable(problem, options) {
  const message = `Balsa's grpc-js entry point needs @grpc/grpc-js ^1.14, but ${problem}. Run: npm install @grpc/grpc-js@1`
  return Object.assign(new Error(message, options), { code: 'MODULE_NOT_FOUND' })
}

let version
try {
  version = require('@grpc/grpc-js/package.json').version
} catch (cause) {
  throw unusable('it is not installed', { cause })
}
const [major, minor = 0] = version.split('.').map(Number)
if (major !== 1 || minor < 14) throw unusable(`${version} is installed`)

module.exports = require('@grpc/grpc-js')
