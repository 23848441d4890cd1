import { createHash } from 'node:crypto'
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { INSTALL_MS, run } from '../../test/support/programs.ts'

const BUF = '@bufbuild/buf@1.76.0'
const MAVEN_GOALS = ['enforcer:enforce', 'dependency:copy-dependencies']

/** The files that pin the versions of the compilers and their runtime libraries. */
export const PINS = join(import.meta.dirname, 'tools')

export interface Compilers {
  readonly protoc: string
  /** An interpreter with grpcio-tools. */
  readonly python: string
  /** The programs, by the name in protoc's `--NAME_out`. */
  readonly plugins: Readonly<Record<string, string>>
  readonly classPath: string
}

/** Returns the path of the program. */
export async function installBuf(): Promise<string> {
  const dir = await cached('buf', BUF, (dir) =>
    install('npm', ['install', '--prefix', dir, '--no-save', '--no-audit', '--no-fund', BUF]),
  )
  return join(dir, 'node_modules/.bin/buf')
}

export async function installCompilers(): Promise<Compilers> {
  const pinned = (file: string): string => readFileSync(join(PINS, file), 'utf8')
  const platform = `${process.platform === 'darwin' ? 'osx' : 'linux'}-${process.arch === 'arm64' ? 'aarch_64' : 'x86_64'}`
  const [python, go, java] = await Promise.all([
    cached('python', pinned('requirements.txt'), async (dir) => {
      await install('python3', ['-m', 'venv', dir])
      await install(join(dir, 'bin/pip'), ['install', '--only-binary', ':all:', '-r', 'requirements.txt'])
    }),
    cached('go', pinned('go.mod'), (dir) =>
      install('go', ['install', '-buildvcs=false', 'tool'], { GOBIN: dir }),
    ),
    cached('java', pinned('pom.xml'), async (dir) => {
      const properties = [`-Dplatform=${platform}`, `-DoutputDirectory=${dir}`, '-Dmdep.stripVersion']
      await install('mvn', ['--batch-mode', '--quiet', ...MAVEN_GOALS, ...properties])
      for (const file of readdirSync(dir)) if (file.endsWith('.exe')) chmodSync(join(dir, file), 0o755)
    }),
  ])
  return {
    protoc: join(java, `protoc-${platform}.exe`),
    python: join(python, 'bin/python'),
    plugins: {
      go: join(go, 'protoc-gen-go'),
      'go-grpc': join(go, 'protoc-gen-go-grpc'),
      'grpc-java': join(java, `protoc-gen-grpc-java-${platform}.exe`),
    },
    classPath: join(java, '*'),
  }
}

/** Returns a directory that is filled once for each set of versions. */
async function cached(name: string, versions: string, fill: (dir: string) => Promise<void>): Promise<string> {
  const hash = createHash('sha256').update(versions).digest('hex').slice(0, 8)
  const dir = join(ROOT, '.cache/tools/protos', `${name}-${hash}`)
  const marker = join(dir, 'installed')
  if (existsSync(marker)) return dir
  console.log(`installing the tools for ${name}`)
  mkdirSync(dir, { recursive: true })
  await fill(dir)
  writeFileSync(marker, '')
  return dir
}

async function install(program: string, args: string[], env: Record<string, string> = {}): Promise<void> {
  await run(program, args, { cwd: PINS, env, timeoutMs: INSTALL_MS })
}
