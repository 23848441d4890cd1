import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { INSTALL_MS, isInstalled, run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { MissingDependencyError, startNode, type Checks, type Suite } from './suite.ts'

/** OpenStack's client, which uses the JSON gateway. */
const ETCD3GW = 'etcd3gw==2.8.0'

/** Each package ships with its tests. */
export const etcd3gw: Suite = {
  name: 'etcd3gw',
  needs: 'Python 3.15 and PyPI',
  run: (checks) =>
    runTests(checks, {
      packages: [ETCD3GW, 'oslotest==6.2.0'],
      tests: 'etcd3gw.tests.test_etcd3gw.TestEtcd3Gateway',
    }),
}

/** OpenStack's locks and groups, on top of etcd3gw. */
export const tooz: Suite = {
  name: 'tooz',
  needs: 'Python 3.15 and PyPI',
  run: (checks) =>
    runTests(checks, {
      packages: [
        ...['tooz==9.2.0', ETCD3GW, 'testtools==2.9.2', 'fixtures==4.3.2'],
        // Drivers for other stores, because the tests load them all.
        ...['sysv_ipc==1.2.0', 'pymemcache==4.0.0', 'redis==8.2.1'],
      ],
      tests: 'tooz.tests.test_coordination.TestAPI',
      // It connects to a port that another process may be using.
      leftOut: ['test_connection_error_bad_host'],
    }),
}

interface PythonTests {
  readonly packages: readonly string[]
  /** The fully qualified name of the test class. */
  readonly tests: string
  readonly leftOut?: readonly string[]
}

/** The tests mostly wait, so several run concurrently. Each uses its own keys. */
const PROCESSES = 4
const TESTS_TIMEOUT_MS = 5 * 60_000
const RUNNER = fileURLToPath(new URL('python-tests.py', import.meta.url))

async function runTests(checks: Checks, { packages, tests, leftOut = [] }: PythonTests): Promise<void> {
  if (!(await isInstalled('python3', '--version')))
    throw new MissingDependencyError('python3 is not installed')
  const dir = join(temporaryDirectory(), 'packages')
  await installPackages(dir, packages)
  await using balsa = await startNode()
  const port = balsa.nodes[0]!.clientAddress.split(':').at(-1)!
  const parts = Array.from({ length: PROCESSES }, (_, part) =>
    run('python3', [RUNNER, port, tests, `${part}`, `${PROCESSES}`, ...leftOut], {
      env: { PYTHONPATH: dir, PYTHONDONTWRITEBYTECODE: '1' },
      timeoutMs: TESTS_TIMEOUT_MS,
    }),
  )
  // Some tests print other output too.
  const lines = (await Promise.all(parts)).flatMap((text) => text.split('\n'))
  for (const line of lines.filter((each) => each.startsWith('{"name": '))) {
    const { name, problem } = JSON.parse(line) as { name: string; problem?: string }
    checks.report(name, problem)
  }
}

/** Installs PyPI packages into a directory. @param python the interpreter; defaults to the first on the PATH */
export async function installPackages(
  dir: string,
  packages: readonly string[],
  python?: string,
): Promise<void> {
  const pip = [
    '-m',
    'pip',
    '--disable-pip-version-check',
    ...(python === undefined ? [] : ['--python', python]),
  ]
  try {
    await run('python3', [...pip, 'install', '--quiet', '--target', dir, ...packages], {
      timeoutMs: INSTALL_MS,
    })
  } catch (error) {
    throw new MissingDependencyError(`cannot install ${packages[0]}: ${(error as Error).message}`)
  }
}
