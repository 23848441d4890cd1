import assert from 'node:assert/strict'
import { copyFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { readText, readYaml } from './support/manifests.ts'

const CHART = 'deploy/helm/balsa'

describe(`the files in ${CHART}`, () => {
  // Helm reads only files inside the chart, and npm does not pack symlinks.
  for (const file of ['alerts.yaml', 'dashboard.json']) {
    it(`include the current ${file}`, () => {
      const [source, copy] = [`deploy/monitoring/${file}`, `${CHART}/files/${file}`]
      const urlOf = (path: string) => new URL(`../../${path}`, import.meta.url)
      if (process.env['UPDATE_GOLDEN']) copyFileSync(urlOf(source), urlOf(copy))
      assert.ok(
        readText(copy) === readText(source),
        `${copy} is outdated: run this test with UPDATE_GOLDEN=1`,
      )
    })
  }

  it('run the image of this version', () => {
    const { version } = readYaml('package.json') as { version: string }
    const chart = readYaml(`${CHART}/Chart.yaml`) as { version: string; appVersion: string }
    assert.deepEqual([chart.version, chart.appVersion], [version, version])
  })

  it('have no scripts that Kubernetes would change by expanding variables', () => {
    for (const file of ['hook.mjs', 'volume.mjs'])
      assert.doesNotMatch(readText(`${CHART}/files/${file}`), /\$[($]/)
  })
})
