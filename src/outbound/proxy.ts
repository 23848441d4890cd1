import { InvalidArgumentError } from '../common/errors.ts'

/** Matches a host name as `URL` normalizes it. */
const LOOPBACK = /^((.+\.)?localhost\.?|127(\.\d+){3}|\[::1\]|\[::ffff:7f[\da-f]{2}:[\da-f]+\])$/

/**
 * As in curl and the AWS CLI, an entry of NO_PROXY also matches its subdomains. As in Go, loopback is always exempt,
 * because a proxy would connect to its own machine.
 */
export function proxyFor(url: URL, env: NodeJS.ProcessEnv): URL | undefined {
  const variable = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY'
  const value = env[variable.toLowerCase()] || env[variable]
  if (!value || LOOPBACK.test(url.hostname)) return undefined
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const names = [host, `${url.hostname}:${url.port || (url.protocol === 'https:' ? 443 : 80)}`]
  for (const entry of (env.no_proxy || env.NO_PROXY || '').toLowerCase().match(/[^\s,]+/g) ?? []) {
    const suffix = `.${entry.replace(/^\*?\./, '')}`
    if (entry === '*' || names.some((name) => `.${name}`.endsWith(suffix))) return undefined
  }
  const text = (value.includes('://') ? value : `http://${value}`).replace(/%(?![\da-f]{2})/gi, '%25')
  if (/^https?:/i.test(text) && URL.canParse(text)) return new URL(text)
  // The message omits the value, which may contain a password.
  throw new InvalidArgumentError(`${variable} must be a URL such as http://proxy.example.com:3128.`)
}
