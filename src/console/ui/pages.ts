import type { ComponentType } from 'preact'
import { ClusterPage } from './cluster/page.tsx'
import { KeysPage } from './keys/page.tsx'
import { RaftPage } from './raft/page.tsx'
import type { PageProps } from './route.ts'

export interface Page {
  /** Its name in addresses: `#/NAME?PARAMETERS`. */
  readonly name: string
  readonly title: string
  /** The key that opens it after `g`. A page without one is not in the navigation. */
  readonly key?: string
  /** Renders the content of `<main>`, with one `<h1>`. */
  readonly View: ComponentType<PageProps>
}

/** The pages in the order of the navigation. The console opens with the first. */
export const PAGES: readonly Page[] = [
  { name: 'cluster', title: 'Cluster', key: 'c', View: ClusterPage },
  { name: 'keys', title: 'Keys', key: 'k', View: KeysPage },
  { name: 'raft', title: 'Raft', key: 'r', View: RaftPage },
]
