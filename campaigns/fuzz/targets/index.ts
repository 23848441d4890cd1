import type { Target } from '../target.ts'
import { ARCHIVE_TARGETS } from './archive.ts'
import { BACKUP_TARGETS } from './backup.ts'
import { BBOLT } from './bbolt.ts'
import { HPACK, HTTP2_TARGETS } from './http2.ts'
import { LEVELDB_TARGETS } from './leveldb.ts'
import { JSON_TARGET, PROTOBUF_TARGETS } from './messages.ts'

export const PARSERS: Readonly<Record<string, readonly Target[]>> = {
  http2: HTTP2_TARGETS,
  hpack: [HPACK],
  protobuf: PROTOBUF_TARGETS,
  json: [JSON_TARGET],
  bbolt: [BBOLT],
  backups: BACKUP_TARGETS,
  archive: ARCHIVE_TARGETS,
  leveldb: LEVELDB_TARGETS,
}

export const TARGETS: readonly Target[] = Object.values(PARSERS).flat()
