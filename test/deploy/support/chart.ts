import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { parseAllDocuments } from 'yaml'
import type { Manifest } from './manifests.ts'

export const CHART = fileURLToPath(new URL('../../../deploy/helm/balsa', import.meta.url))

/** An offline rendering needs a mode. Tests that are about something else get the one with the fewest objects. */
const PLAIN = { insecure: true, tls: { enabled: false }, auth: { enabled: false } }

export function render(values: object = {}, ...flags: string[]): Manifest[] {
  const args = ['template', 'balsa', CHART, '-n', 'prod', '-f', '-', ...flags]
  const { status, stdout, stderr } = spawnSync('helm', args, {
    input: JSON.stringify({ ...PLAIN, ...values }),
    encoding: 'utf8',
  })
  if (status !== 0) throw new Error(stderr)
  return parseManifests(stdout)
}

export function parseManifests(text: string): Manifest[] {
  return parseAllDocuments(text).flatMap((document) => (document.toJS() as Manifest | null) ?? [])
}

export function find<T>(manifests: readonly Manifest[], kind: string, name: string): T {
  const found = manifests.find((manifest) => manifest.kind === kind && manifest.metadata.name === name)
  assert.ok(found, `there is no ${kind} ${name}`)
  return found as T
}
