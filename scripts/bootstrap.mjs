// The entry point of the npm scripts: installs and builds what is missing or out of date, then runs the command. Old
// versions of Node must be able to parse this file to report that they are too old, so it uses no newer syntax than
// ES modules.
import childProcess from 'child_process'
import fs from 'fs'
import path from 'path'
import url from 'url'

const root = path.dirname(path.dirname(url.fileURLToPath(import.meta.url)))

/**
 * Returns an error message if this version of Node is too old, or else `undefined`.
 * @param {string} version such as 26.15.1
 * @param {string} engines the range in package.json, such as >=26.15
 */
export function nodeProblem(version, engines) {
  const required = (engines.match(/\d+/g) || []).map(Number)
  const found = version.split('.').map(Number)
  for (let part = 0; part < required.length; part++) {
    const difference = (found[part] || 0) - (required[part] || 0)
    if (difference > 0) return undefined
    if (difference < 0) {
      return `Balsa needs Node.js ${required.join('.')} or later, but this is ${version} (${process.execPath}): install it from https://nodejs.org/en/download.`
    }
  }
  return undefined
}

/** @param {string[]} argv the command and its flags */
async function main(argv) {
  const engines = JSON.parse(fs.readFileSync(path.join(root, 'package.json'), 'utf8')).engines.node
  const problem = nodeProblem(process.versions.node, engines)
  if (problem !== undefined) {
    console.error(problem)
    process.exit(1)
  }
  const setup = await import('./lib/setup.ts')
  const packages = await import('./lib/packages.mjs')
  const command = argv[0] === undefined ? '' : argv[0]
  const flags = argv.slice(1)
  const program = (await import('./lib/programs.mjs')).findProgram(command, flags)
  if (program !== undefined && 'help' in program) {
    console[program.exitCode === 0 ? 'log' : 'error'](program.help)
    process.exit(program.exitCode)
  }
  const isBuild = command === 'build'
  const isReady =
    command === 'prepare'
      ? await packages.prepare(root)
      : await setup.setUp(root, { rebuild: isBuild && flags.includes('--force'), types: isBuild })
  if (!isReady) process.exit(1)
  if (command === 'start') {
    // Run in this process, so that signals and the exit code need no forwarding.
    const cli = path.join(root, 'dist', 'cli', 'main.js')
    process.argv = [process.execPath, cli, 'cluster', 'start'].concat(flags)
    await import(url.pathToFileURL(cli).href)
  } else if (command === 'package') {
    if (!(await packages.writePackages(root))) process.exit(1)
  } else if (command === 'release') {
    const release = await import('./release/main.ts')
    if (!(await release.writeRelease())) process.exit(1)
  } else if (command === 'site') {
    const site = path.join(root, 'site', 'main.mjs')
    process.argv = [process.execPath, site].concat(flags)
    await import(url.pathToFileURL(site).href)
  } else if (command === 'test') {
    const test = await import('./test.ts')
    await test.main(root, flags)
  } else if (program !== undefined) {
    const typescript = await import('./lib/typescript.mjs')
    const run = typescript.RUN_TYPESCRIPT.concat(path.join(root, program.file), program.args)
    // Benchmarks use the same Node binary as the nodes, because their clients affect the results.
    const node = command === 'bench' ? process.env.BALSA_NODE : undefined
    const result = childProcess.spawnSync(node || process.execPath, run, { cwd: root, stdio: 'inherit' })
    process.exitCode = result.status === null ? 1 : result.status
  }
}

/** @param {string[]} argv the command and its flags */
export function run(argv) {
  main(argv).catch(function (error) {
    console.error(error)
    process.exit(1)
  })
}

if (process.argv[1] !== undefined && fs.realpathSync(process.argv[1]) === url.fileURLToPath(import.meta.url))
  run(process.argv.slice(2))
