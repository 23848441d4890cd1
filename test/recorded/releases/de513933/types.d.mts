import { EventEmitter } from "node:events";
export interface KeyRecord {
    readonly value: Uint8Array;
    readonly createRevision: number;
    readonly modRevision: number;
    readonly version: number;
    readonly lease: bigint;
}
export interface KeyEntry extends KeyRecord {
    readonly key: Uint8Array;
}
export type Consistency = "linearizable" | "stale" | "lease";
export interface Timer {
    cancel(): void;
}
export interface Clock {
    now(): number;
    after(milliseconds: number, run: () => void): Timer;
    soon(run: () => void): void;
    timeOfDay?(): number;
    busyMs?(): number;
}
export interface TraceContext {
    readonly traceparent: string;
    readonly tracestate?: string | undefined;
}
export interface MessageStream {
    readonly unsentBytes: number;
    readonly certified?: readonly string[] | undefined;
    readonly remoteIp?: string | undefined;
    send(message: Uint8Array): void;
    flush?(): void;
    end(): void;
    abort(): void;
    pause(): void;
    resume(): void;
}
export interface MessageListener {
    begun?(): void;
    message(bytes: Uint8Array): void;
    arriving?(): void;
    left?(bytes: number): void;
    closed(status: StreamStatus | undefined): void;
}
export interface StreamStatus {
    readonly code: number;
    readonly details: string;
    readonly local?: boolean;
    readonly unprocessed?: boolean;
    readonly isReset?: boolean;
}
export type Pem = string | Uint8Array | (() => string | Uint8Array);
export interface TlsOptions {
    readonly ca?: Pem | undefined;
    readonly cert?: Pem | undefined;
    readonly key?: Pem | undefined;
    readonly serverName?: string | undefined;
}
export type Login = {
    readonly user: string;
    readonly password: string;
} | {
    readonly token: string;
};
export type RenewingLogin = {
    readonly tokenFile: string;
} | {
    readonly getToken: () => string | Promise<string>;
};
export interface LeaderHint {
    readonly id: string;
    readonly clientAddress: string;
    readonly term: number;
}
export type ErrorCode = "UNAVAILABLE" | "NOT_LEADER" | "TIMEOUT" | "OUTCOME_UNKNOWN" | "INVALID_ARGUMENT" | "RESOURCE_EXHAUSTED" | "SESSION_EXPIRED" | "COMPACTED" | "DAMAGED" | "ABORTED" | "UNAUTHENTICATED" | "PERMISSION_DENIED" | "RESTORED" | "WRONG_CLUSTER" | "LOCKED";
declare const REASONS: Readonly<{
    readonly INVALID_REQUEST: "INVALID_ARGUMENT";
    readonly REQUEST_TOO_LARGE: "INVALID_ARGUMENT";
    readonly FUTURE_REVISION: "INVALID_ARGUMENT";
    readonly KEY_NOT_FOUND: "INVALID_ARGUMENT";
    readonly LEASE_NOT_FOUND: "INVALID_ARGUMENT";
    readonly LEASE_EXISTS: "INVALID_ARGUMENT";
    readonly USER_NOT_FOUND: "INVALID_ARGUMENT";
    readonly USER_EXISTS: "INVALID_ARGUMENT";
    readonly ROLE_NOT_FOUND: "INVALID_ARGUMENT";
    readonly ROLE_EXISTS: "INVALID_ARGUMENT";
    readonly ROLE_NOT_GRANTED: "INVALID_ARGUMENT";
    readonly PERMISSION_NOT_GRANTED: "INVALID_ARGUMENT";
    readonly NO_ROOT_USER: "INVALID_ARGUMENT";
    readonly ROOT_IN_USE: "INVALID_ARGUMENT";
    readonly LEARNER_NOT_READY: "UNAVAILABLE";
    readonly CLUSTER_AT_RISK: "UNAVAILABLE";
    readonly FEATURE_LEVEL_HELD: "UNAVAILABLE";
    readonly READ_ONLY: "PERMISSION_DENIED";
    readonly NOT_ARCHIVED: "RESOURCE_EXHAUSTED";
    readonly QUOTA_EXCEEDED: "RESOURCE_EXHAUSTED";
    readonly RATE_LIMITED: "RESOURCE_EXHAUSTED";
    readonly TIME_NOT_RETAINED: "COMPACTED";
    readonly MAX_HOLD_EXCEEDED: "ABORTED";
}>;
export type ErrorReason = keyof typeof REASONS;
export interface BalsaErrorOptions {
    readonly cause?: unknown;
    readonly outcomeUnknown?: boolean;
    readonly reason?: ErrorReason | undefined;
}
export declare abstract class BalsaError extends Error {
    abstract readonly code: ErrorCode;
    abstract readonly retryable: boolean;
    readonly outcomeUnknown: boolean;
    readonly reason: ErrorReason | undefined;
    constructor(message: string, options?: BalsaErrorOptions);
}
export declare class UnavailableError extends BalsaError {
    readonly code = "UNAVAILABLE";
    readonly retryable = true;
}
export declare class NotLeaderError extends BalsaError {
    readonly code = "NOT_LEADER";
    readonly retryable = true;
    readonly leader: LeaderHint | undefined;
    constructor(message: string, options?: BalsaErrorOptions & {
        leader?: LeaderHint | undefined;
    });
}
export declare class TimeoutError extends BalsaError {
    readonly code = "TIMEOUT";
    readonly retryable = true;
}
export declare class OutcomeUnknownError extends BalsaError {
    readonly code = "OUTCOME_UNKNOWN";
    readonly retryable = false;
    constructor(message: string, options?: BalsaErrorOptions);
}
export declare class InvalidArgumentError extends BalsaError {
    readonly code = "INVALID_ARGUMENT";
    readonly retryable = false;
    constructor(message: string, options?: BalsaErrorOptions);
}
export declare class OutOfBoundsError extends InvalidArgumentError {
    readonly keyText: string;
    readonly value: number | bigint;
    readonly bound: "min" | "max";
    constructor(message: string, counter: Pick<OutOfBoundsError, "keyText" | "value" | "bound">);
}
export declare class ResourceExhaustedError extends BalsaError {
    readonly code = "RESOURCE_EXHAUSTED";
    readonly retryable = true;
}
export declare class SessionExpiredError extends BalsaError {
    readonly code = "SESSION_EXPIRED";
    readonly retryable = false;
}
export declare class CompactedError extends BalsaError {
    readonly code = "COMPACTED";
    readonly retryable = false;
    readonly oldestRevision: number | undefined;
    readonly earliestTime?: Date;
    constructor(message: string, options?: BalsaErrorOptions & {
        oldestRevision?: number | undefined;
        earliestTime?: Date;
    });
}
export declare class DamagedError extends BalsaError {
    readonly code = "DAMAGED";
    readonly retryable = false;
}
export declare class AbortedError extends BalsaError {
    readonly code = "ABORTED";
    readonly retryable = false;
}
export declare class UnauthenticatedError extends BalsaError {
    readonly code = "UNAUTHENTICATED";
    readonly retryable = false;
}
export declare class PermissionDeniedError extends BalsaError {
    readonly code = "PERMISSION_DENIED";
    readonly retryable = false;
}
export declare class RestoredError extends BalsaError {
    readonly code = "RESTORED";
    readonly retryable = false;
}
export declare class WrongClusterError extends BalsaError {
    readonly code = "WRONG_CLUSTER";
    readonly retryable = false;
}
export declare class LockedError extends BalsaError {
    readonly code = "LOCKED";
    readonly retryable = true;
}
export declare class LockLostError extends AbortedError {
    readonly ran?: boolean;
    readonly result?: unknown;
    constructor(message: string, options?: BalsaErrorOptions & {
        readonly result?: unknown;
    });
}
export declare class TaskStoppedError extends LockLostError {
}
export declare class JobNotRecordedError extends BalsaError {
    readonly code: ErrorCode;
    readonly retryable = false;
    readonly ran = true;
    readonly result: unknown;
    constructor(message: string, options?: {
        readonly cause?: BalsaError;
        readonly result?: unknown;
    });
}
export interface Logger {
    debug(fields: object, message: string): void;
    info(fields: object, message: string): void;
    warn(fields: object, message: string): void;
    error(fields: object, message: string): void;
}
export interface StartedCall {
    readonly name: string;
}
export interface EndedCall extends StartedCall {
    readonly durationMs: number;
    readonly attempts: number;
    readonly outcome: "OK" | ErrorCode;
    readonly error: BalsaError | undefined;
    readonly endpoint: string | undefined;
}
export interface CallHooks {
    onStart?(call: StartedCall): TraceContext | undefined | void;
    onEnd?(call: EndedCall): unknown;
}
export type Bytes = string | Uint8Array;
export type Value = Bytes | {
    readonly json: unknown;
};
export type Pairs = readonly (readonly [
    Bytes,
    Value
])[];
export type KeyValues = Pairs | ReadonlyMap<Bytes, Value> | Readonly<Record<string, Value>>;
export interface CallOptions {
    readonly timeoutMs?: number | undefined;
    readonly signal?: AbortSignal | undefined;
    readonly failFast?: boolean | undefined;
}
export interface WriteOptions extends CallOptions {
    readonly previous?: boolean | undefined;
}
export interface FastOptions extends CallOptions {
    readonly fast: true;
}
export interface LeaseOptions extends CallOptions {
    readonly leaseId?: string | undefined;
    readonly ttlMs?: number | undefined;
}
export interface CounterBounds {
    readonly min?: number | bigint | undefined;
    readonly max?: number | bigint | undefined;
}
export interface IncrementOptions extends CallOptions, CounterBounds {
    readonly ttlMs?: number | undefined;
}
export interface CasOptions extends WriteOptions, LeaseOptions {
}
export interface PutOptions extends WriteOptions, LeaseOptions {
}
export interface ReadOptions extends CallOptions {
    readonly consistency?: Consistency | undefined;
    readonly revision?: number | undefined;
    readonly at?: Date | undefined;
    readonly times?: boolean | undefined;
}
export type CasCondition = {
    readonly value: Value;
} | {
    readonly modRevision: number;
} | {
    readonly absent: true;
};
export interface SizeLimits {
    readonly maxKeyBytes: number;
    readonly maxValueBytes: number;
    readonly maxRequestBytes: number;
}
export type ReadFrom = "leader" | "any" | "nearest";
export interface ClientOptions {
    readonly endpoints: readonly string[];
    readonly name?: string | undefined;
    readonly timeoutMs?: number | undefined;
    readonly limits?: Partial<SizeLimits> | undefined;
    readonly readFrom?: ReadFrom | undefined;
    readonly waitForRateLimit?: boolean | undefined;
    readonly failFast?: boolean | undefined;
    readonly tls?: TlsOptions | undefined;
    readonly login?: Login | RenewingLogin | undefined;
    readonly logger?: Logger | undefined;
    readonly hooks?: CallHooks | readonly CallHooks[] | undefined;
}
export declare const DEFAULT_LIMITS: SizeLimits;
export interface RevisionTime {
    readonly date: Date;
    readonly latest: Date;
    readonly approximate: boolean;
}
export interface RevisionAtTime {
    readonly revision: number;
    readonly approximate: boolean;
    readonly revisionBefore?: number;
    readonly incomplete?: boolean;
    readonly ambiguous: boolean;
}
export type TimesOptions = Pick<ReadOptions, "timeoutMs" | "signal" | "failFast" | "consistency">;
export interface WriteResult {
    readonly revision: number;
    readonly previous?: Entry;
}
export interface DeleteResult extends WriteResult {
    readonly deleted: boolean;
}
export interface CasResult extends WriteResult {
    readonly succeeded: boolean;
    readonly current?: Entry;
}
export interface Change {
    readonly type: "put" | "delete";
    readonly key: OwnBytes;
    readonly keyText: string;
    readonly revision: number;
    readonly entry?: Entry;
    readonly previous?: Entry;
    readonly time?: RevisionTime | undefined;
}
export type WatchedChange = Change & ({
    readonly type: "put";
    readonly entry: Entry;
} | {
    readonly type: "delete";
});
export interface DeletedRange {
    readonly revision: number;
    readonly deleted: number;
    readonly previous?: readonly Entry[];
}
export interface Child {
    readonly key: OwnBytes;
    readonly keyText: string;
    readonly isFolder: boolean;
}
export declare class Entry {
    readonly key: OwnBytes;
    readonly value: OwnBytes;
    readonly createRevision: number;
    readonly modRevision: number;
    readonly version: number;
    readonly lease?: string;
    readonly created?: RevisionTime | undefined;
    readonly modified?: RevisionTime | undefined;
    constructor(stored: KeyEntry);
    get keyText(): string;
    text(): string;
    toString(): string;
    json<T = unknown>(): T;
    toJSON(): EntryJson;
}
export type OwnBytes = ReturnType<typeof Uint8Array.of>;
export interface EntryJson {
    readonly key: string;
    readonly value: string;
    readonly encoding: "utf8" | "base64";
    readonly createRevision: number;
    readonly modRevision: number;
    readonly version: number;
}
export type Range = {
    readonly key: Bytes;
} | {
    readonly prefix: Bytes;
} | {
    readonly from?: Bytes | undefined;
    readonly to?: Bytes | undefined;
};
export interface ScanOptions extends ReadOptions {
    readonly limit?: number | undefined;
    readonly after?: Bytes | undefined;
    readonly reverse?: boolean | undefined;
    readonly keysOnly?: boolean | undefined;
    readonly pageSize?: number | undefined;
}
export interface Scan<Item> extends AsyncIterable<Item> {
    readonly revision: number | undefined;
}
export declare class PagedScan<Item> implements Scan<Item> {
    get revision(): number | undefined;
    [Symbol.asyncIterator](): AsyncIterator<Item>;
    toArray(): Promise<Item[]>;
}
declare const MEMBER_ACTIONS: readonly [
    "learner",
    "voter",
    "remove",
    "update",
    "replace"
];
export type MemberAction = (typeof MEMBER_ACTIONS)[number];
export interface MemberChangeRequest {
    readonly action: string;
    readonly id: string;
    readonly peerAddress: string;
    readonly clientAddress: string;
    readonly incarnation: number;
    readonly featureLevel: number;
}
export interface MembersRequest {
    readonly changes: readonly MemberChangeRequest[];
    readonly force: boolean;
}
export interface MemberStatus {
    readonly id: string;
    readonly peerAddress: string;
    readonly clientAddress: string;
    readonly voter: boolean;
    readonly leader: boolean;
    readonly connected: boolean;
    readonly entriesBehind: number;
}
export interface MembersResponse {
    readonly clusterId: Uint8Array;
    readonly clusterName: string;
    readonly members: readonly MemberStatus[];
    readonly lineage?: Uint8Array | undefined;
    readonly configurationIndex?: number | undefined;
    readonly isChanging?: boolean | undefined;
}
export interface IssueTokenRequest {
    readonly ttlSeconds: number;
}
export interface IssueTokenResponse {
    readonly token: string;
    readonly expiresAtMs: number;
}
export interface ArchiveStatus {
    readonly location: string;
    readonly folder: string;
    readonly lagMs: number;
    readonly keepMs: number;
    readonly recipients: readonly string[];
    readonly revision: number;
    readonly behindMs: number;
    readonly baseAtMs: number;
    readonly error: string;
    readonly warning: string;
    readonly endpoint: string;
    readonly credentials: string;
}
export interface FollowStatus {
    readonly source: string;
    readonly prefix: string;
    readonly copying: boolean;
    readonly revision: number;
    readonly sourceRevision: number;
    readonly lagMs: number;
    readonly error: string;
    readonly stopped?: boolean;
}
export interface StatusResponse {
    readonly id: string;
    readonly clusterId: Uint8Array;
    readonly clusterIdentity: Uint8Array;
    readonly clusterName: string;
    readonly clientAddress: string;
    readonly peerAddress: string;
    readonly role: string;
    readonly term: number;
    readonly leader: string;
    readonly commitIndex: number;
    readonly lastApplied: number;
    readonly firstIndex: number;
    readonly lastIndex: number;
    readonly revision: number;
    readonly health: string;
    readonly stateHash: string;
    readonly pid: number;
    readonly version: string;
    readonly buildCommit: string;
    readonly dataDir: string;
    readonly sessions: number;
    readonly clusterTimeMs: number;
    readonly checkpointIndex: number;
    readonly peers: readonly PeerStatus[];
    readonly compactedRevision: number;
    readonly featureLevel: number;
    readonly maxFeatureLevel?: number | undefined;
    readonly disk: DiskStatus | null;
    readonly cache: CacheStatus | null;
    readonly fastWrites: FastWritesStatus | null;
    readonly archive: ArchiveStatus | null;
    readonly follow: FollowStatus | null;
    readonly certificates: readonly CertificateStatus[];
    readonly activity: readonly NodeActivity[];
    readonly voters?: VotersStatus | undefined;
    readonly rivals: readonly RivalStatus[];
    readonly conditions: readonly ConditionStatus[];
    readonly memoryUse: readonly MemoryPartStatus[];
    readonly memoryLimit?: {
        readonly bytes: number;
        readonly source: string;
    } | undefined;
    readonly peerTransport?: string | undefined;
    readonly survey?: PeerSurvey | undefined;
}
export interface PeerSurvey {
    readonly statuses: readonly Omit<StatusResponse, "survey">[];
    readonly learners: readonly string[];
}
export interface NodeActivity {
    readonly ageMs: number;
    readonly readsPerSecond: number;
    readonly writesPerSecond: number;
    readonly failuresPerSecond: number;
    readonly requestP50Micros: number;
    readonly requestP99Micros: number;
    readonly syncP99Micros: number;
    readonly millicores: number;
    readonly memoryBytes: number;
}
export interface RivalStatus {
    readonly id: string;
    readonly peerAddress: string;
}
export interface VotersStatus {
    readonly ids: readonly string[];
    readonly configured: number;
}
export interface CertificateStatus {
    readonly port: string;
    readonly expiresAtMs: number;
    readonly warning: string;
}
export interface FastWritesStatus {
    readonly held: number;
    readonly refused: number;
    readonly pending: number;
}
export interface CacheStatus {
    readonly bytes: number;
    readonly hits: number;
    readonly misses: number;
}
export interface DiskStatus {
    readonly logBytes: number;
    readonly stateBytes: number;
    readonly freeBytes: number;
    readonly totalBytes: number;
    readonly lowOnSpace: boolean;
    readonly checkpointAgeMs: number;
    readonly stateSpace: StateSpace | null;
    readonly freeInodes?: number | undefined;
}
export interface StateSpace {
    readonly liveBytes: number;
    readonly historyBytes: number;
    readonly reclaimableBytes: number;
}
export interface PeerStatus {
    readonly id: string;
    readonly peerAddress: string;
    readonly clientAddress: string;
    readonly connected: boolean;
    readonly refusal: string;
    readonly progress: string;
    readonly matchIndex: number;
    readonly nextIndex: number;
    readonly inFlightBytes: number;
}
export interface TransferLeadershipResponse {
    readonly leader: string;
    readonly term: number;
}
export interface MemoryPartStatus {
    readonly name: string;
    readonly bytes: number;
}
export interface ConditionStatus {
    readonly kind: string;
    readonly message: string;
}
export interface Connector {
    connect(endpoint: string, listener: MessageListener): MessageStream;
    watch(endpoint: string, listener: MessageListener, dialedAfter?: number): MessageStream;
    status(endpoint: string, timeoutMs: number, signal?: AbortSignal, surveyMs?: number): Promise<StatusResponse>;
    askMembers(endpoint: string, request: MembersRequest, timeoutMs: number, signal?: AbortSignal): Promise<MembersResponse>;
    issueToken(endpoint: string, request: IssueTokenRequest, timeoutMs: number, signal?: AbortSignal): Promise<IssueTokenResponse>;
    transferLeadership(endpoint: string, to: string, timeoutMs: number, signal?: AbortSignal): Promise<TransferLeadershipResponse>;
}
export interface Runtime {
    readonly connector: Connector;
    readonly clock: Clock;
    readonly random: () => number;
    readonly process?: (() => {
        readonly host: string;
        readonly pid: number;
    }) | undefined;
    readonly keepAlive?: {
        begin(): void;
        end(): void;
    } | undefined;
}
export interface BatchProgress {
    readonly deleted: number;
    readonly revision: number;
}
export interface BatchOptions extends CallOptions {
    readonly batchSize?: number | undefined;
    readonly onProgress?: ((progress: BatchProgress) => void) | undefined;
}
export declare class Turn {
    readonly key: string;
    readonly token: number;
    readonly signal: AbortSignal;
    [Symbol.asyncDispose](): Promise<void>;
}
export declare class Lock extends Turn {
    get markFinished(): () => void;
    release(): Promise<void>;
}
export declare class Leadership extends Turn {
    resign(): Promise<void>;
}
export interface LeadOptions {
    readonly value?: Value | undefined;
    readonly ttlMs?: number | undefined;
    readonly signal?: AbortSignal | undefined;
    readonly stopSignal?: AbortSignal | undefined;
}
export type LeaderTask = (term: Pick<Leadership, "key" | "token" | "signal">) => unknown;
export type LockTask<Result> = ((lock: Lock) => Result) & {
    readonly permits?: undefined;
};
export interface JobFailure {
    readonly message: string;
    readonly host: string;
    readonly startedAtMs: number;
}
export interface JobAttempt {
    readonly attempts: number;
    readonly host: string;
    readonly pid: number;
    readonly startedAtMs: number;
    readonly durationMs?: number | undefined;
    readonly lastFailure?: JobFailure | undefined;
}
export interface JobInfo {
    readonly id: string;
    readonly state: "running" | "done" | "failed";
    readonly token: number;
    readonly revision: number;
    readonly lease?: string | undefined;
    readonly attempt?: JobAttempt | undefined;
}
export interface JobsOptions extends CallOptions {
    readonly after?: string | undefined;
    readonly limit?: number | undefined;
    readonly reverse?: boolean | undefined;
}
export type LockMode = "exclusive" | "shared";
export interface ConnectedLeader {
    readonly id: string;
    readonly term: number;
    readonly endpoint: string;
}
export interface ClientEvents {
    connect: [
        leader: ConnectedLeader
    ];
    disconnect: [
        reason: Error
    ];
    leader: [
        leader: ConnectedLeader
    ];
}
export interface LeaseTerms {
    readonly ttlMs: number;
}
export interface GrantOptions extends LeaseTerms, CallOptions {
    readonly autoRenew?: boolean | undefined;
}
export declare class Lease {
    readonly id: string;
    readonly ttlMs: number;
    readonly signal: AbortSignal;
    revoke(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
export interface WatchOptions {
    readonly fromRevision?: number | undefined;
    readonly previous?: boolean | undefined;
    readonly times?: boolean | undefined;
    readonly timeoutMs?: number | undefined;
    readonly signal?: AbortSignal | undefined;
}
export declare class Watch implements AsyncIterable<WatchedChange> {
    readonly begun: Promise<void>;
    get revision(): number;
    get connected(): boolean;
    get hasBegun(): boolean;
    get isOver(): boolean;
    close(error?: BalsaError): void;
    [Symbol.dispose](): void;
    [Symbol.asyncDispose](): Promise<void>;
    [Symbol.asyncIterator]<Changes extends AsyncIterator<WatchedChange>>(unused: never): Changes;
    [Symbol.asyncIterator]<Changes extends AsyncIterator<WatchedChange>>(): Changes;
    byRevision<Groups extends AsyncIterableIterator<readonly WatchedChange[]>>(unused: never): Groups;
    byRevision<Groups extends AsyncIterableIterator<readonly WatchedChange[]>>(): Groups;
}
export type QueueOptions = LockOptions;
export interface LockOptions {
    readonly mode?: LockMode | undefined;
    readonly permits?: number | undefined;
    readonly ttlMs?: number | undefined;
    readonly waitMs?: number | undefined;
    readonly timeoutMs?: number | undefined;
    readonly signal?: AbortSignal | undefined;
    readonly stopSignal?: AbortSignal | undefined;
    readonly maxHoldMs?: number | undefined;
}
export interface OnceOptions extends Omit<LockOptions, "permits" | "mode"> {
    readonly rememberMs?: number | undefined;
    readonly lock?: string | undefined;
    readonly details?: boolean | undefined;
}
export type OnceResult<Result> = {
    readonly ran: true;
    readonly result: Result;
} | {
    readonly ran: false;
    readonly result?: undefined;
};
export interface LeaseInfo {
    readonly id: string;
    readonly ttlMs: number;
    readonly leftMs: number;
    readonly keys?: readonly Uint8Array[];
}
export interface LeasesOptions extends CallOptions {
    readonly ids?: readonly string[] | undefined;
    readonly keys?: boolean | undefined;
    readonly renew?: boolean | undefined;
}
export interface IssuerSettings {
    readonly url: string;
    readonly audience: string;
    readonly jwksUrl?: string | undefined;
    readonly jwks?: string | undefined;
    readonly ca?: string | undefined;
    readonly kubernetes?: boolean | undefined;
}
export interface IssuerBinding {
    readonly role: string;
    readonly claims: readonly {
        readonly name: string;
        readonly value: string;
        readonly isPrefix?: boolean | undefined;
    }[];
}
export interface IssuerInfo extends IssuerSettings {
    readonly name: string;
    readonly bindings: readonly IssuerBinding[];
}
export type IssuerChange = {
    readonly issuer: string;
} & (({
    readonly action: "setIssuer";
} & IssuerSettings) | {
    readonly action: "deleteIssuer";
} | ({
    readonly action: "bind" | "unbind";
} & IssuerBinding));
export interface TokenStatus {
    readonly keys: readonly {
        readonly id: string;
        readonly node: string;
        readonly state: "active" | "retired" | "withdrawn";
        readonly retiredAtMs?: number;
    }[];
    readonly oldTokens?: {
        readonly accepted: boolean;
        readonly untilMs: number;
    };
}
export type Rights = AccessControl;
export type RightsChange = AccessControlChange;
export type AccessControlChange = {
    readonly action: "enable" | "disable";
    readonly force?: boolean | undefined;
} | {
    readonly action: "addUser";
    readonly user: string;
    readonly password?: string | undefined;
} | {
    readonly action: "setPassword";
    readonly user: string;
    readonly password: string;
} | {
    readonly action: "deleteUser";
    readonly user: string;
    readonly force?: boolean | undefined;
} | {
    readonly action: "grantRole" | "revokeRole";
    readonly user: string;
    readonly role: string;
    readonly force?: boolean | undefined;
} | {
    readonly action: "addRole" | "deleteRole";
    readonly role: string;
} | {
    readonly action: "grantPermission";
    readonly role: string;
    readonly range: Range;
    readonly read?: boolean;
    readonly write?: boolean;
} | {
    readonly action: "revokePermission";
    readonly role: string;
    readonly range: Range;
};
export interface AccessControl {
    readonly enabled: boolean;
    readonly users: readonly {
        readonly name: string;
        readonly roles: readonly string[];
    }[];
    readonly roles: readonly {
        readonly name: string;
        readonly permissions: readonly RolePermission[];
    }[];
    readonly issuers?: readonly IssuerInfo[];
    readonly tokens?: TokenStatus;
}
export interface RolePermission {
    readonly from: Uint8Array;
    readonly to: Uint8Array | undefined;
    readonly read: boolean;
    readonly write: boolean;
}
export type Token = IssueTokenResponse;
export type Member = MemberStatus;
export interface MemberChange {
    readonly action: MemberAction;
    readonly id: string;
    readonly peerAddress?: string | undefined;
    readonly clientAddress?: string | undefined;
}
export interface ChangeOptions extends CallOptions {
    readonly force?: boolean | undefined;
}
export type ArchiveDetail = "credentials" | "endpoint" | "recipients";
declare const ROLES: readonly [
    "follower",
    "preCandidate",
    "candidate",
    "leader"
];
export type NodeRole = (typeof ROLES)[number];
export interface NodeStatus {
    readonly id: string;
    readonly clientAddress: string;
    readonly peerAddress: string;
    readonly reachable: boolean;
    readonly reportedBy?: string;
    readonly role: NodeRole | null;
    readonly term: number | null;
    readonly commitIndex: number | null;
    readonly lastApplied: number | null;
    readonly firstIndex: number | null;
    readonly lastIndex: number | null;
    readonly revision: number | null;
    readonly health: string;
    readonly stateHash: string | null;
    readonly pid: number | null;
    readonly version: string | null;
    readonly buildCommit?: string;
    readonly voters?: {
        readonly ids: readonly string[];
        readonly configured: number;
    };
    readonly memoryLimit?: {
        readonly bytes: number;
        readonly source: string;
    };
    readonly peerTransport?: string;
    readonly conditions?: readonly {
        readonly kind: string;
        readonly message: string;
    }[];
    readonly memoryUse?: readonly {
        readonly name: string;
        readonly bytes: number;
    }[];
    readonly dataDir: string | null;
    readonly compactedRevision: number | null;
    readonly checkpointIndex: number | null;
    readonly featureLevel: number | null;
    readonly maxFeatureLevel?: number;
    readonly disk: NodeDisk | null;
    readonly cache: NodeCache | null;
    readonly fastWrites: NodeFastWrites | null;
    readonly archive?: Omit<ArchiveStatus, ArchiveDetail> & Partial<Pick<ArchiveStatus, ArchiveDetail>>;
    readonly follow?: FollowStatus;
    readonly certificates: readonly NodeCertificate[] | null;
    readonly lag?: number;
    readonly activity?: NodeActivity;
}
export interface NodeCertificate {
    readonly port: string;
    readonly expiresAtMs: number;
    readonly warning: string;
}
export interface NodeFastWrites {
    readonly held: number;
    readonly refused: number;
    readonly pending: number;
}
export interface NodeCache {
    readonly bytes: number;
    readonly hits: number;
    readonly misses: number;
}
export interface NodeDisk {
    readonly logBytes: number;
    readonly stateBytes: number;
    readonly freeBytes: number;
    readonly totalBytes: number;
    readonly lowOnSpace: boolean;
    readonly checkpointAgeMs: number;
    readonly stateSpace: NodeStateSpace | null;
    readonly freeInodes?: number | undefined;
}
export interface NodeStateSpace {
    readonly liveBytes: number;
    readonly historyBytes: number;
    readonly reclaimableBytes: number;
}
export interface ClusterStatus {
    readonly leader: string | null;
    readonly term: number;
    readonly identity?: string;
    readonly nodes: readonly NodeStatus[];
    readonly learners?: readonly string[];
    readonly strayEndpoints?: readonly StrayEndpoint[];
}
export interface StrayEndpoint {
    readonly endpoint: string;
    readonly nodeId: string;
    readonly clusterName: string;
}
export interface Listing<Item> extends AsyncIterable<Item> {
    readonly toArray?: any;
}
export interface MirrorEvents {
    change: [
        change: Change
    ];
    connect: [
    ];
    disconnect: [
    ];
    error: [
        error: BalsaError
    ];
}
export type Entries = ReadonlyMap<string, Entry>;
export interface MirrorOptions {
    readonly wait?: boolean | undefined;
    readonly signal?: AbortSignal | undefined;
    readonly timeoutMs?: number | undefined;
}
export declare class Mirror extends EventEmitter<MirrorEvents> implements Entries {
    private constructor();
    get revision(): number;
    get connected(): boolean;
    close(): void;
    [Symbol.dispose](): void;
    [Symbol.asyncDispose](): Promise<void>;
    get size(): number;
    get(key: string): Entry | undefined;
    has(key: string): boolean;
    forEach(callback: (entry: Entry, key: string, map: ReadonlyMap<string, Entry>) => void): void;
    entries(): ReturnType<Entries["entries"]>;
    keys(): ReturnType<Entries["keys"]>;
    values(): ReturnType<Entries["values"]>;
    [Symbol.iterator](): ReturnType<Entries["entries"]>;
}
export declare function waitForRevision(mirror: Mirror, revision: number, options?: CallOptions): Promise<void>;
export type Is = "=" | "!=" | "<" | ">";
export type If = Range & {
    readonly is?: Is | undefined;
} & ({
    readonly value: Value;
} | {
    readonly notValue: Value;
    readonly is?: undefined;
} | {
    readonly version: number;
} | {
    readonly createRevision: number;
} | {
    readonly modRevision: number;
} | {
    readonly leaseId: string;
} | {
    readonly exists: boolean;
});
export type Operation = {
    readonly put: Bytes;
    readonly value: Value;
    readonly previous?: boolean | undefined;
    readonly leaseId?: string | undefined;
    readonly ttlMs?: number | undefined;
} | {
    readonly delete: Bytes | Range;
    readonly previous?: boolean | undefined;
} | {
    readonly get: Bytes;
} | {
    readonly scan: Range;
    readonly after?: Bytes | undefined;
    readonly limit?: number | undefined;
    readonly reverse?: boolean | undefined;
    readonly keysOnly?: boolean | undefined;
} | {
    readonly transaction: TransactionBody;
};
export interface TransactionBody {
    readonly if?: readonly If[] | undefined;
    readonly then?: readonly Operation[] | undefined;
    readonly else?: readonly Operation[] | undefined;
}
export interface Increment extends CounterBounds {
    readonly increment: Bytes;
    readonly by?: number | bigint | undefined;
    readonly ttlMs?: number | undefined;
}
export type AnyOperation = Operation | Increment | {
    readonly transaction: AnyTransactionBody;
};
export interface AnyTransactionBody extends Pick<TransactionBody, "if"> {
    readonly then?: readonly AnyOperation[] | undefined;
    readonly else?: readonly AnyOperation[] | undefined;
}
export type ExtendedIf = If | (Range & {
    readonly is?: Is | "<=" | ">=" | undefined;
} & ({
    readonly value: Value | number | bigint;
} | {
    readonly version: number;
} | {
    readonly createRevision: number;
} | {
    readonly modRevision: number;
}));
export type ExtendedOperation = AnyOperation | {
    readonly transaction: ExtendedTransactionBody;
};
export interface ExtendedTransactionBody {
    readonly if?: readonly ExtendedIf[] | undefined;
    readonly then?: readonly ExtendedOperation[] | undefined;
    readonly else?: readonly ExtendedOperation[] | undefined;
}
export interface ResultsByKind {
    readonly put: {
        readonly previous?: Entry;
    };
    readonly delete: {
        readonly deleted: number;
        readonly previous?: readonly Entry[];
    };
    readonly get: {
        readonly entry?: Entry;
    };
    readonly scan: {
        readonly entries: readonly Entry[];
        readonly more: boolean;
    };
    readonly transaction: {
        readonly succeeded: boolean;
        readonly results: readonly OperationResult[];
    };
}
export type OperationResult = ResultsByKind[keyof ResultsByKind];
export interface TransactionResult {
    readonly revision: number;
    readonly succeeded: boolean;
    readonly results: readonly OperationResult[];
}
export type OutcomeOf<Body> = Body extends {
    readonly then?: infer Then;
    readonly else?: infer Else;
} ? "if" extends keyof Body ? {
    readonly succeeded: true;
    readonly results: ResultsOf<Then>;
} | {
    readonly succeeded: false;
    readonly results: ResultsOf<Else>;
} : {
    readonly succeeded: boolean;
    readonly results: ResultsOf<Then>;
} : Omit<TransactionResult, "revision">;
export type ResultsOf<Operations> = Operations extends readonly unknown[] ? number extends Operations["length"] ? readonly OperationResult[] : readonly [
    ...{
        [I in keyof Operations]: ResultOf<Operations[I]>;
    },
    ...OperationResult[]
] : readonly never[];
export type ResultOf<Given> = OperationResult & (Given extends {
    readonly transaction: infer Body;
} ? OutcomeOf<Body> : Given extends Increment ? {
    readonly value: Given extends {
        readonly by: bigint;
    } ? bigint : number;
} : ResultsByKind[keyof Given & keyof ResultsByKind]);
export type ResultFor<Exact, Target> = [
    Exact
] extends [
    Target
] ? Exact : [
    Extract<Target, TransactionResult>
] extends [
    never
] ? Exact : Extract<Target, TransactionResult>;
export type Exactly<Body> = {
    readonly [Part in keyof Body]: Part extends "if" ? EachExactly<Body[Part], If> : Part extends "then" | "else" ? EachExactly<Body[Part], AnyOperation> : never;
};
export type EachExactly<Items, Known> = {
    readonly [I in keyof Items]: {
        readonly [Field in keyof Items[I]]: Field extends FieldOf<Known> ? Items[I][Field] : never;
    };
};
export type FieldOf<Union> = Union extends unknown ? keyof Union : never;
export type Update = (current: Entry | undefined) => Value | undefined | Promise<Value | undefined>;
export type NewValues = readonly (Value | null | undefined)[];
export type UpdateMany = (current: (Entry | undefined)[]) => NewValues | undefined | Promise<NewValues | undefined>;
export type Updated<New> = undefined extends New ? {
    revision: number;
    value?: NonNullable<New>;
} : {
    revision: number;
    value: New;
};
export interface UpdatedMany<New> {
    revision: number;
    values?: NonNullable<New>;
}
export type UpdateResultFor<Exact, Target, General> = [
    Exact
] extends [
    Target
] ? Exact : [
    Extract<Target, General>
] extends [
    never
] ? Exact : Extract<Target, General>;
export interface ChangesOptions extends CallOptions {
    readonly since?: Date | undefined;
    readonly fromRevision?: number | undefined;
    readonly until?: Date | undefined;
    readonly toRevision?: number | undefined;
}
export declare class BalsaClient extends EventEmitter<ClientEvents> {
    constructor(options: ClientOptions, simulated?: Runtime);
    get connected(): boolean;
    connect(options?: CallOptions): Promise<void>;
    namespace(prefix: Bytes): BalsaClient;
    put(key: Bytes, value: Value, options: FastOptions): Promise<unknown>;
    put(key: Bytes, value: Value, options?: PutOptions): Promise<WriteResult>;
    putMany(pairs: KeyValues | undefined, options: FastOptions): Promise<unknown>;
    putMany(pairs?: KeyValues, options?: LeaseOptions): Promise<{
        revision: number;
    }>;
    delete(key: Bytes, options: FastOptions): Promise<unknown>;
    delete(key: Bytes, options?: WriteOptions): Promise<DeleteResult>;
    cas(key: Bytes, condition: CasCondition, newValue: Value, options?: CasOptions): Promise<CasResult>;
    transaction<const Body extends ExtendedTransactionBody, Target = unknown>(body: Body & Exactly<Body>, options?: CallOptions): Promise<ResultFor<{
        readonly revision: number;
    } & OutcomeOf<Body>, Target>>;
    transaction<const _ extends ExtendedTransactionBody, _Target = unknown>(body: TransactionBody, options?: CallOptions): Promise<TransactionResult>;
    deleteRange(range: Range, options?: CallOptions & {
        readonly previous?: boolean;
    }): Promise<DeletedRange>;
    deleteInBatches(range: Range, options?: BatchOptions): Promise<BatchProgress>;
    update<New extends Value | undefined, Target = unknown>(key: Bytes, change: (current: Entry | undefined) => New | Promise<New>, options?: LeaseOptions): Promise<UpdateResultFor<Updated<NoInfer<New>>, Target, Updated<Value | undefined>>>;
    update<_ extends Value | undefined, _Target = unknown>(key: Bytes, change: Update, options?: LeaseOptions): Promise<{
        revision: number;
        value?: Value;
    }>;
    updateMany<New extends NewValues | [
    ] | undefined, Target = unknown>(keys: readonly Bytes[], change: (current: (Entry | undefined)[]) => New | Promise<New>, options?: LeaseOptions): Promise<UpdateResultFor<UpdatedMany<NoInfer<New>>, Target, UpdatedMany<NewValues>>>;
    updateMany<_ extends NewValues | [
    ] | undefined, _Target = unknown>(keys: readonly Bytes[], change: UpdateMany, options?: LeaseOptions): Promise<{
        revision: number;
        values?: NewValues;
    }>;
    increment(key: Bytes, by?: number, options?: IncrementOptions): Promise<number>;
    increment(key: Bytes, by: bigint, options?: IncrementOptions): Promise<bigint>;
    touch(key: Bytes, options?: CallOptions): Promise<Entry | undefined>;
    compact(revision: number, options?: CallOptions): Promise<{
        revision: number;
    }>;
    get(key: Bytes, options?: ReadOptions): Promise<Entry | undefined>;
    getMany(keys: readonly Bytes[], options?: ReadOptions): Promise<(Entry | undefined)[]>;
    read(keys: readonly Bytes[], options?: ReadOptions): Promise<{
        revision: number;
        entries: (Entry | undefined)[];
    }>;
    scan(range: Range, options?: ScanOptions): PagedScan<Entry>;
    keys(range: Range, options?: ScanOptions): PagedScan<OwnBytes>;
    keyTexts(range: Range, options?: ScanOptions): PagedScan<string>;
    list(prefix: Bytes, options?: ScanOptions & {
        readonly delimiter?: Bytes;
    }): PagedScan<Child>;
    history(key: Bytes, options?: Omit<ScanOptions, "reverse" | "after">): PagedScan<Change>;
    timesOf(revisions: readonly number[], options?: TimesOptions): Promise<(RevisionTime | undefined)[]>;
    revisionAt(time: Date, options?: TimesOptions): Promise<RevisionAtTime>;
    changes(range: Range, options: ChangesOptions): Listing<WatchedChange>;
    count(range: Range, options?: ReadOptions): Promise<number>;
    watch(range: Range, options?: WatchOptions): Watch;
    mirror(range: Range, options?: MirrorOptions): Promise<Mirror>;
    lease(options: GrantOptions): Promise<Lease>;
    lock<Result>(name: string, task: LockTask<Result>, options?: LockOptions): Promise<Awaited<Result>>;
    lock(name: string, options?: LockOptions): Promise<Lock>;
    runOnce<Result>(id: string, task: (lock: Lock) => Result, options?: OnceOptions): Promise<OnceResult<Awaited<Result>>>;
    jobs(prefix: string, options?: JobsOptions): Listing<JobInfo>;
    forgetJob(id: string, options?: CallOptions): Promise<{
        forgotten: boolean;
    }>;
    elect(name: string, options?: Omit<LockOptions, "permits" | "mode" | "maxHoldMs"> & {
        readonly value?: Value;
    }): Promise<Leadership>;
    lead(name: string, task: LeaderTask, options?: LeadOptions): Promise<void>;
    leaderOf(name: string, options?: CallOptions): Promise<Entry | undefined>;
    watchLeader(name: string, options?: Pick<WatchOptions, "signal" | "timeoutMs">): AsyncIterable<Entry | undefined>;
    status(options?: CallOptions): Promise<ClusterStatus>;
    leases(options?: LeasesOptions): Promise<LeaseInfo[]>;
    revokeLease(id: string, options?: CallOptions): Promise<{
        revoked: boolean;
        revision: number;
    }>;
    members(options?: CallOptions): Promise<readonly Member[]>;
    changeMembers(changes: readonly MemberChange[], options?: ChangeOptions): Promise<readonly Member[]>;
    changeAccessControl(change: AccessControlChange | IssuerChange, options?: CallOptions): Promise<void>;
    changeRights(change: AccessControlChange, options?: CallOptions): Promise<void>;
    accessControl(options?: CallOptions & {
        readonly own?: boolean | undefined;
        readonly tokens?: boolean | undefined;
    }): Promise<AccessControl>;
    rights(options?: CallOptions & {
        readonly own?: boolean | undefined;
    }): Promise<AccessControl>;
    issueToken(options?: CallOptions & {
        readonly ttlMs?: number | undefined;
    }): Promise<Token>;
    revokeToken(token: string, options?: CallOptions): Promise<void>;
    withdrawTokenKey(id: string, options?: CallOptions): Promise<void>;
    refuseOldTokens(options?: CallOptions): Promise<void>;
    transferLeader(to?: string, options?: CallOptions): Promise<TransferLeadershipResponse>;
    close(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
export type KeyValueClient = Pick<BalsaClient, "put" | "delete" | "cas" | "deleteRange" | "update" | "compact" | "get" | "getMany" | "read" | "count"> & {
    putMany(pairs: Pairs, options: FastOptions): Promise<unknown>;
    putMany(pairs: Pairs, options?: LeaseOptions): Promise<{
        revision: number;
    }>;
    transaction<const Body extends TransactionBody, Target = unknown>(body: Body & Exactly<Body>, options?: CallOptions): Promise<ResultFor<{
        readonly revision: number;
    } & OutcomeOf<Body>, Target>>;
    transaction<const _ extends TransactionBody, _Target = unknown>(body: TransactionBody, options?: CallOptions): Promise<TransactionResult>;
    scan<Paged>(range: never): Paged;
    scan<_Paged>(...args: Parameters<BalsaClient["scan"]>): Scan<Entry>;
    keys<Paged>(range: never): Paged;
    keys<_Paged>(...args: Parameters<BalsaClient["keys"]>): Scan<OwnBytes>;
    list<Paged>(prefix: never): Paged;
    list<_Paged>(...args: Parameters<BalsaClient["list"]>): Scan<Child>;
    history<Paged>(key: never): Paged;
    history<_Paged>(...args: Parameters<BalsaClient["history"]>): Scan<Change>;
};
export interface KeyvBalsaOptions {
    readonly prefix?: string | undefined;
}
export type KeyvClient = Pick<KeyValueClient, "get" | "put" | "delete" | "deleteRange" | "scan">;
export declare class KeyvBalsa {
    readonly opts: {
        dialect: string;
    };
    constructor(client: KeyvClient, options?: KeyvBalsaOptions);
    get namespace(): string | undefined;
    set namespace(namespace: string | undefined);
    get<Value = string>(key: string): Promise<Value | undefined>;
    getMany<Value = string>(keys: readonly string[]): Promise<(Value | undefined)[]>;
    set(key: string, value: string, ttl?: number): Promise<void>;
    setMany<Result = boolean[]>(entries: readonly {
        readonly key: string;
        readonly value: string;
        readonly ttl?: number | undefined;
    }[]): Promise<Result>;
    delete(key: string): Promise<boolean>;
    clear(): Promise<void>;
    iterator(): AsyncGenerator<[
        key: string,
        value: string
    ], void>;
    on(): this;
}
export interface OpenTelemetryApi {
    readonly trace: {
        getTracer(name: string): {
            startSpan(name: string, options: {
                kind: number;
                attributes: OtelAttributes;
            }): OtelSpan;
        };
    };
    readonly metrics: {
        getMeterProvider(): OtelMeterProvider;
    };
}
export type OtelAttributes = Record<string, string | number>;
export interface OtelSpan {
    spanContext(): {
        traceId: string;
        spanId: string;
        traceFlags: number;
        traceState?: {
            serialize(): string;
        };
    };
    setAttributes(attributes: OtelAttributes): unknown;
    setStatus(status: {
        code: number;
    }): unknown;
    end(): void;
}
export interface OtelMeterProvider {
    getMeter(name: string): {
        createHistogram(name: string, options: object): {
            record(value: number, attributes: OtelAttributes): void;
        };
        createCounter(name: string, options: object): {
            add(value: number, attributes: OtelAttributes): void;
        };
    };
}
export declare function openTelemetry(api: OpenTelemetryApi): CallHooks;
export {};
