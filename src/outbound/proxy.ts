import { BlockList, isIP } from 'node:net'
import { InvalidArgumentError } from '../common/errors.ts'

/** Matches a host name as `URL` normalizes it. */
const LOOPBACK = /^((.+\.)?localhost\.?|127(\.\d+){3}|\[::1\]|\[::ffff:7f[\da-f]{2}:[\da-f]+\])$/

/** As in Go, loopback is always exempt, because a proxy would connect to its own machine. */
export function proxyFor(url: URL, env: NodeJS.ProcessEnv): URL | undefined {
  const variable = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY'
  const value = env[variable.toLowerCase()] || env[variable]
  if (!value || LOOPBACK.test(url.hostname) || isInNoProxy(url, env)) return undefined
  const text = (value.includes('://') ? value : `http://${value}`).replace(/%(?![\da-f]{2})/gi, '%25')
  if (/^https?:/i.test(text) && URL.canParse(text)) return new URL(text)
  // The message omits the value, which may contain a password.
  throw new InvalidArgumentError(`${variable} must be a URL such as http://proxy.example.com:3128.`)
}

/**
 * Applies NO_PROXY to a grpc-js channel whose options are out of reach. By itself, grpc-js reads only the lowercase
 * variable and knows no IPv6 ranges. Its own `no_grpc_proxy` keeps precedence if it is already set.
 */
export function applyNoProxyToGrpcJs(endpoint: string, env: NodeJS.ProcessEnv): void {
  if (env.no_grpc_proxy || !(env.grpc_proxy || env.https_proxy || env.http_proxy)) return
  const text = endpoint.includes('://') ? endpoint : `https://${endpoint}`
  if (!URL.canParse(text)) return
  const url = new URL(text)
  if (isInNoProxy(url, env))
    env.no_grpc_proxy = [env.no_proxy, withoutBrackets(url.hostname)].filter(Boolean).join()
}

/** As in curl, a name also matches its subdomains, and names are not resolved to compare them with ranges. */
function isInNoProxy(url: URL, env: NodeJS.ProcessEnv): boolean {
  const host = withoutBrackets(url.hostname)
  const names = [host, `${url.hostname}:${url.port || (url.protocol === 'https:' ? 443 : 80)}`]
  const entries = (env.no_proxy || env.NO_PROXY || '').toLowerCase().match(/[^\s,]+/g) ?? []
  return entries.some((entry) => {
    const suffix = `.${entry.replace(/^\*?\./, '')}`
    return entry === '*' || names.some((name) => `.${name}`.endsWith(suffix)) || isInRange(host, entry)
  })
}

/**
 * A single address counts as a range, so that every spelling of it matches. An invalid range is no error, because
 * other programs read the same variable with their own syntax.
 */
function isInRange(host: string, range: string): boolean {
  const [, network = '', prefix] = /^([^/]+)(?:\/(\d+))?$/.exec(range) ?? []
  const address = withoutBrackets(network)
  const family = familyOf(address)
  const hostFamily = familyOf(host)
  if (!family || !hostFamily) return false
  // BlockList would find every IPv4 address in ::/0.
  if (family === 'ipv6' && hostFamily === 'ipv4') return false
  const maxBits = family === 'ipv4' ? 32 : 128
  const bits = Number(prefix ?? maxBits)
  if (bits > maxBits) return false
  const list = new BlockList()
  list.addSubnet(address, bits, family)
  return list.check(host, hostFamily)
}

function familyOf(address: string): 'ipv4' | 'ipv6' | undefined {
  // A URL cannot have a zone.
  if (!isIP(address) || address.includes('%')) return undefined
  return address.includes(':') ? 'ipv6' : 'ipv4'
}

function withoutBrackets(host: string): string {
  return host.replace(/^\[(.*)\]$/, '$1')
}
