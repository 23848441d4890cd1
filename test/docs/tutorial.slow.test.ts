import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { needs } from '../support/needs.ts'
import { followTutorial } from './support/tutorial.ts'

const CLI = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

describe('docs/tutorial.md', needs('posix'), () => {
  it('works from the first command to the last', () =>
    followTutorial({ program: [process.execPath, CLI], env: process.env }))
})
