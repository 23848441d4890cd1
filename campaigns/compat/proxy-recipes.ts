// Runs proxies with the configurations in docs/proxies.md.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { reservePorts } from '../../test/support/ports.ts'
import { run } from '../../test/support/programs.ts'
import { until } from '../../test/support/until.ts'
import { programOf, ServerProcess } from './servers.ts'

/** By then, the health checks of every recipe have found a node that is back. */
export const RISE_MS = 1500

/** A proxy's configuration, and how to reload it. */
interface Running {
  readonly args: readonly string[]
  /** Makes the proxy load its new certificate. */
  renew(pid: number): unknown
}

export interface Proxy {
  readonly name: string
  /** The argument that prints the version. */
  readonly version: string
  /** The language of its code blocks in docs/proxies.md. */
  readonly language: string
  /**
   * Writes its config files. @param parts the code blocks from docs/proxies.md, with this test's addresses and paths
   */
  configure(dir: string, parts: readonly string[]): Running
}

export const PROXIES: readonly Proxy[] = [
  {
    name: 'nginx',
    version: '-v',
    language: 'nginx',
    configure(dir, [http]) {
      const file = join(dir, 'nginx.conf')
      const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
        .map((name) => `${name}_temp_path ${join(dir, name)};`)
        .join('\n')
      const main = `daemon off;\npid ${join(dir, 'pid')};\n${process.getuid?.() === 0 ? 'user root;' : ''}`
      writeFileSync(file, `${main}\nevents {}\nhttp {\naccess_log off;\n${paths}\n${http}}\n`)
      return {
        args: ['-e', 'stderr', '-p', dir, '-c', file],
        renew: (pid) => process.kill(pid, 'SIGHUP'),
      }
    },
  },
  {
    name: 'haproxy',
    version: '-v',
    language: 'haproxy',
    configure(dir, [text]) {
      const file = join(dir, 'haproxy.cfg')
      writeFileSync(file, text!)
      return { args: ['-W', '-f', file], renew: (pid) => process.kill(pid, 'SIGUSR2') }
    },
  },
  {
    name: 'caddy',
    version: 'version',
    language: 'caddyfile',
    configure(dir, [text]) {
      const file = join(dir, 'Caddyfile')
      const admin = `unix/${join(dir, 'admin')}`
      writeFileSync(
        file,
        `{\nadmin ${admin}\nauto_https disable_redirects\ndefault_bind 127.0.0.1\nservers {\nprotocols h1 h2 h2c\n}\n}\n${text}`,
      )
      return {
        args: ['run', '--config', file, '--adapter', 'caddyfile'],
        renew: () =>
          run('caddy', ['reload', '--force', '--config', file, '--adapter', 'caddyfile', '--address', admin]),
      }
    },
  },
  {
    name: 'traefik',
    version: 'version',
    language: 'yaml',
    configure(dir, [own, routes]) {
      const [file, routesFile] = [join(dir, 'traefik.yaml'), join(dir, 'balsa.yaml')]
      // Disable update checks and telemetry.
      const silent = 'global:\n  checkNewVersion: false\n  sendAnonymousUsage: false\n'
      writeFileSync(file, own!.replace('/etc/traefik/balsa.yaml', routesFile) + silent)
      writeFileSync(routesFile, routes!)
      return {
        args: [`--configFile=${file}`],
        renew: () => utimesSync(routesFile, new Date(), new Date()),
      }
    },
  },
]

/** A proxy's code blocks, for a port on loopback and the addresses of these nodes. */
export function recipeOf(proxy: Proxy, port: number, nodes: readonly string[], areSecure = false): string[] {
  return documented(proxy.language, areSecure).map((code) =>
    code
      .replaceAll(/10\.0\.0\.(\d):7001/g, (_, n: string) => nodes[(Number(n) - 1) % nodes.length]!)
      .replace(/^:443 /m, `:${port} `)
      .replace(/(listen |bind |address: ):?443/, `$1127.0.0.1:${port}`),
  )
}

/** A proxy's code blocks from docs/proxies.md, adjusted for TLS nodes as the table there describes. */
function documented(language: string, isForTls: boolean): string[] {
  const page = readFileSync(new URL('../../docs/proxies.md', import.meta.url), 'utf8')
  const code = Array.from(page.matchAll(/^```(\w+)\n(.*?)^```$/gms))
  const parts = code.filter(([, found]) => found === language).map(([, , text]) => text!)
  assert.ok(parts.length > 0, `docs/proxies.md has no code for ${language}`)
  if (!isForTls) return parts
  const rows = Array.from(page.matchAll(/^\| \w+ +\| `([^`]+)` +\| `([^`]+)` +\|$/gm))
  const changed = parts.map((text) =>
    rows.reduce((before, [, from, to]) => before.replaceAll(from!, () => to!), text),
  )
  assert.notDeepEqual(changed, parts)
  return changed
}

function withoutTls(code: string): string {
  return code
    .replace(' ssl http2', ' http2')
    .replace(/ ssl crt .*/, '')
    .replace(/^tls:\n( .*\n)+/, '')
    .replaceAll(/^ +(ssl_certificate|tls).*\n/gm, '')
}

/** A proxy that follows its recipe, except that its clients use no TLS. */
export class PlaintextProxy {
  readonly name: string
  readonly address: string
  readonly #port: number
  readonly #launch: () => ServerProcess
  #process: ServerProcess | undefined

  private constructor(name: string, port: number, launch: () => ServerProcess) {
    this.name = name
    this.address = `127.0.0.1:${port}`
    this.#port = port
    this.#launch = launch
  }

  /** @param dir for its configuration and log */
  static async start(name: string, nodes: readonly string[], dir: string): Promise<PlaintextProxy> {
    const proxy = PROXIES.find((each) => each.name === name)!
    const program = await programOf(name, proxy.version)
    const [port] = await reservePorts(1)
    mkdirSync(dir, { recursive: true })
    const { args } = proxy.configure(dir, recipeOf(proxy, port!, nodes).map(withoutTls))
    const started = new PlaintextProxy(name, port!, () => new ServerProcess(program, args, dir))
    await started.open()
    return started
  }

  get log(): string {
    return this.#process!.log
  }

  async open(): Promise<void> {
    this.#process = this.#launch()
    await until(`${this.name} to listen`, () => this.#isListening(), { evidence: () => this.log })
  }

  async close(): Promise<void> {
    this.#process![Symbol.dispose]()
    await until(`${this.name} to stop`, async () => !(await this.#isListening()))
  }

  async #isListening(): Promise<boolean> {
    const socket = connect(this.#port, '127.0.0.1')
    try {
      await once(socket, 'connect')
      return true
    } catch {
      return false
    } finally {
      socket.destroy()
    }
  }
}
