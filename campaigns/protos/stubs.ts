import assert from 'node:assert/strict'
import { copyFileSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { INSTALL_MS, run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { type Compilers, PINS } from './install.ts'

const BUILT_IN = ['python', 'java']

/** Returns sorted paths, relative to `dir`. */
function filesIn(dir: string, extension = ''): string[] {
  const files = readdirSync(dir, { recursive: true, encoding: 'utf8' })
  return files.filter((file) => file.endsWith(extension)).sort()
}

/** Generates code for every file in `source` with protoc and with buf, and builds protoc's in each language. */
export async function checkStubs(source: string, buf: string, compilers: Compilers): Promise<void> {
  const { protoc, python, plugins, classPath } = compilers
  const [out, bufOut] = [temporaryDirectory(), temporaryDirectory()]
  const options = { cwd: out, timeoutMs: INSTALL_MS }
  const inputs = ['--fatal_warnings', `-I${source}`, ...filesIn(source, '.proto')]
  const outputs = [...BUILT_IN, ...Object.keys(plugins)].map((name) => `--${name}_out=.`)
  const paths = Object.entries(plugins).map(([name, path]) => `--plugin=protoc-gen-${name}=${path}`)
  await run(protoc, [...inputs, ...outputs, ...paths], options)

  const template = {
    version: 'v2',
    plugins: [
      ...BUILT_IN.map((name) => ({ protoc_builtin: name, protoc_path: protoc, out: bufOut })),
      ...Object.values(plugins).map((path) => ({ local: path, out: bufOut })),
    ],
  }
  await run(buf, ['generate', source, '--template', JSON.stringify(template)], options)
  assert.deepEqual(filesIn(bufOut), filesIn(out))

  await run(python, ['-m', 'grpc_tools.protoc', ...inputs, '--python_out=.', '--grpc_python_out=.'], options)
  const modules = filesIn(out, '.py').map((file) => file.slice(0, -'.py'.length).replaceAll('/', '.'))
  await run(python, ['-c', `import ${modules.join(', ')}`], options)

  for (const file of ['go.mod', 'go.sum']) copyFileSync(join(PINS, file), join(out, file))
  await run('go', ['build', './...'], options)
  // The generator resolves a clash of names with an underscore. For Java, protoc warns.
  for (const file of filesIn(out, '.pb.go'))
    assert.deepEqual(readFileSync(join(out, file), 'utf8').match(/^\t[A-Z]\w*_ .*`protobuf/gm), null, file)

  await run(
    'javac',
    ['-J-XX:TieredStopAtLevel=1', '-proc:none', '-cp', classPath, ...filesIn(out, '.java')],
    options,
  )
}

/** The paths give the packages and outer classes, which Java programs import. */
export async function javaFilesOf(source: string, { protoc }: Compilers): Promise<string[]> {
  const out = temporaryDirectory()
  await run(protoc, [`-I${source}`, `--java_out=${out}`, ...filesIn(source, '.proto')])
  return filesIn(out, '.java')
}
