import type { ComponentType } from 'preact'
import { ClientsPage } from './clients/page.tsx'
import { ClusterPage } from './cluster/page.tsx'
import { JobsPage } from './jobs/page.tsx'
import { KeysPage } from './keys/page.tsx'
import { LocksPage } from './locks/page.tsx'
import { RaftPage } from './raft/page.tsx'
import type { PageProps } from './route.ts'

export interface Page {
  /** The page's name in URLs: `#/NAME?PARAMETERS`. */
  readonly name: string
  readonly title: string
  /** The shortcut key that opens the page after `g`. Pages without one are hidden from the navigation. */
  readonly key?: string
  /** Renders the content of `<main>`, with one `<h1>`. */
  readonly View: ComponentType<PageProps>
}

/** The pages in navigation order. The first is the default. */
export const PAGES: readonly Page[] = [
  { name: 'cluster', title: 'Cluster', key: 'c', View: ClusterPage },
  { name: 'keys', title: 'Keys', key: 'k', View: KeysPage },
  { name: 'clients', title: 'Clients', key: 'i', View: ClientsPage },
  { name: 'locks', title: 'Locks', key: 'l', View: LocksPage },
  { name: 'jobs', title: 'Jobs', key: 'j', View: JobsPage },
  { name: 'raft', title: 'Raft', key: 'r', View: RaftPage },
]
