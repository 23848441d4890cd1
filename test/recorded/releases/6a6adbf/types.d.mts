import { EventEmitter } from "node:events";
export interface LeaseQuery {
    readonly leases: readonly bigint[];
    readonly renew: boolean;
    readonly keys: boolean;
}
export interface LeaseStatus {
    readonly ttlMs: number;
    readonly leftMs: number;
    readonly keys: readonly Uint8Array[];
    readonly id?: bigint | undefined;
}
export interface KeyRange {
    readonly from: Uint8Array;
    readonly to: Uint8Array | undefined;
}
export interface RangeQuery extends KeyRange {
    readonly limit: number;
    readonly reverse: boolean;
    readonly keysOnly: boolean;
    readonly countOnly: boolean;
    readonly total: boolean;
    readonly delimiter: Uint8Array;
    readonly foldAfter: number;
    readonly minModRevision: number;
    readonly maxModRevision: number;
    readonly minCreateRevision: number;
    readonly maxCreateRevision: number;
    readonly changes: boolean;
}
export interface RangeRest {
    readonly more: boolean;
    readonly count: number;
    readonly leases?: readonly LeaseStatus[] | undefined;
    readonly rights?: Uint8Array | undefined;
}
export type Consistency = "linearizable" | "stale" | "lease";
export interface ReadRequest {
    readonly keys: readonly Uint8Array[];
    readonly range?: RangeQuery | undefined;
    readonly leases?: LeaseQuery | undefined;
    readonly rights?: boolean | undefined;
    readonly consistency: Consistency;
    readonly revision: number;
}
export interface Permission {
    readonly from: Uint8Array;
    readonly to: Uint8Array;
    readonly read: boolean;
    readonly write: boolean;
}
export interface Role {
    readonly name: string;
    readonly permissions: readonly Permission[];
}
export interface User {
    readonly name: string;
    readonly password: Uint8Array;
    readonly roles: readonly string[];
}
export interface RightsTable {
    readonly enabled: boolean;
    readonly users: readonly User[];
    readonly roles: readonly Role[];
    readonly changes: number;
}
export interface RightsChange {
    readonly action: string;
    readonly user: string;
    readonly role: string;
    readonly password: Uint8Array;
    readonly permission: Permission | null;
}
export type ConditionSubject = "value" | "version" | "createRevision" | "modRevision" | "lease";
export type Comparison = "equal" | "notEqual" | "less" | "greater";
export interface Condition extends KeyRange {
    readonly subject: ConditionSubject;
    readonly comparison: Comparison;
    readonly with: Uint8Array | number | bigint;
}
export interface Put {
    readonly key: Uint8Array;
    readonly value: Uint8Array;
    readonly lease?: bigint | undefined;
}
export type Step = ({
    readonly type: "put";
    readonly previous: boolean;
} & Put) | ({
    readonly type: "delete";
    readonly previous: boolean;
} & KeyRange) | ({
    readonly type: "range";
} & RangeQuery) | ({
    readonly type: "transaction";
} & Transaction);
export interface Transaction {
    readonly conditions: readonly Condition[];
    readonly then: readonly Step[];
    readonly otherwise: readonly Step[];
}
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
export type Expectation = {
    readonly type: "value";
    readonly value: Uint8Array;
} | {
    readonly type: "modRevision";
    readonly modRevision: number;
} | {
    readonly type: "absent";
};
export interface Caller {
    readonly previous?: boolean | undefined;
}
export type Operation = ({
    readonly type: "put";
    readonly ttlMs?: number | undefined;
} & Put & Caller) | ({
    readonly type: "delete";
    readonly key: Uint8Array;
} & Caller) | ({
    readonly type: "cas";
    readonly key: Uint8Array;
    readonly expected: Expectation;
    readonly newValue: Uint8Array;
    readonly lease?: bigint | undefined;
} & Caller) | {
    readonly type: "putMany";
    readonly puts: readonly Put[];
} | {
    readonly type: "compact";
    readonly revision: number;
} | ({
    readonly type: "transaction";
    readonly maxAnswerBytes: number;
} & Transaction) | {
    readonly type: "grantLease";
    readonly lease: bigint;
    readonly ttlMs: number;
} | {
    readonly type: "revokeLease";
    readonly lease: bigint;
} | ({
    readonly type: "rights";
} & RightsChange);
export interface CommandResult {
    readonly revision: number;
    readonly succeeded: boolean;
    readonly current: KeyEntry | undefined;
    readonly session: number;
    readonly results?: Uint8Array | undefined;
    readonly lease?: bigint | undefined;
}
export type Login = {
    readonly user: string;
    readonly password: string;
} | {
    readonly token: string;
};
export interface MessageStream {
    readonly unsentBytes: number;
    readonly certified?: readonly string[] | undefined;
    send(message: Uint8Array): void;
    end(): void;
    abort(): void;
    pause(): void;
    resume(): void;
}
export interface MessageListener {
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
}
export interface TlsOptions {
    readonly ca?: string | Uint8Array | undefined;
    readonly cert?: string | Uint8Array | undefined;
    readonly key?: string | Uint8Array | undefined;
    readonly serverName?: string | undefined;
}
export type Bytes = string | Uint8Array;
export interface CallOptions {
    readonly timeoutMs?: number | undefined;
    readonly signal?: AbortSignal | undefined;
}
export interface WriteOptions extends CallOptions {
    readonly previous?: boolean | undefined;
}
export interface FastOptions extends CallOptions {
    readonly fast: true;
}
export interface LeaseOptions extends CallOptions {
    readonly leaseId?: string | undefined;
}
export interface CasOptions extends WriteOptions, LeaseOptions {
}
export interface PutOptions extends CasOptions {
    readonly ttlMs?: number | undefined;
}
export interface ReadOptions extends CallOptions {
    readonly consistency?: Consistency | undefined;
    readonly revision?: number | undefined;
}
export type CasCondition = {
    readonly value: Bytes;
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
export interface ClientOptions {
    readonly endpoints: readonly string[];
    readonly timeoutMs?: number | undefined;
    readonly limits?: Partial<SizeLimits> | undefined;
    readonly tls?: TlsOptions | undefined;
    readonly login?: Login | undefined;
}
export declare const DEFAULT_LIMITS: SizeLimits;
export interface Timer {
    cancel(): void;
}
export interface Clock {
    now(): number;
    after(milliseconds: number, run: () => void): Timer;
    soon(run: () => void): void;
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
}
export interface IssueTokenRequest {
    readonly ttlSeconds: number;
}
export interface IssueTokenResponse {
    readonly token: string;
    readonly expiresAtMs: number;
}
export interface StatusResponse {
    readonly id: string;
    readonly clusterId: Uint8Array;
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
    readonly dataDir: string;
    readonly sessions: number;
    readonly clusterTimeMs: number;
    readonly checkpointIndex: number;
    readonly peers: readonly PeerStatus[];
    readonly compactedRevision: number;
    readonly featureLevel: number;
    readonly disk: DiskStatus | null;
    readonly cache: CacheStatus | null;
    readonly fastWrites: FastWritesStatus | null;
    readonly certificates: readonly CertificateStatus[];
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
export interface Connector {
    connect(endpoint: string, listener: MessageListener): MessageStream;
    watch(endpoint: string, listener: MessageListener): MessageStream;
    status(endpoint: string, timeoutMs: number): Promise<StatusResponse>;
    askMembers(endpoint: string, request: MembersRequest, timeoutMs: number): Promise<MembersResponse>;
    issueToken(endpoint: string, request: IssueTokenRequest, timeoutMs: number): Promise<IssueTokenResponse>;
    transferLeadership(endpoint: string, to: string, timeoutMs: number): Promise<TransferLeadershipResponse>;
}
export interface Runtime {
    readonly connector: Connector;
    readonly clock: Clock;
    readonly random: () => number;
    readonly keepAlive?: {
        begin(): void;
        end(): void;
    } | undefined;
}
export interface LeaseTerms {
    readonly ttlMs: number;
}
export declare class Lease {
    readonly id: string;
    readonly ttlMs: number;
    readonly signal: AbortSignal;
    constructor(id: bigint, ttlMs: number, signal: AbortSignal, revoke: () => Promise<void>);
    revoke(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
declare class EncodedEntries implements Iterable<KeyEntry> {
    constructor(maxBytes: number);
    get length(): number;
    get size(): number;
    get pieces(): readonly Uint8Array[];
    add(value: Uint8Array, createRevision: number, modRevision: number, version: number, lease: bigint, key: Uint8Array, from?: number, to?: number): boolean;
    [Symbol.iterator](): Iterator<KeyEntry>;
}
export type FoundEntries = readonly (KeyEntry | undefined)[] | EncodedEntries;
export interface ReadAnswer {
    readonly revision: number;
    readonly entries: FoundEntries;
    readonly rest?: RangeRest | undefined;
}
export interface ReadResult extends ReadAnswer {
    readonly entries: readonly (KeyEntry | undefined)[];
}
export declare class Entry {
    readonly key: OwnBytes;
    readonly value: OwnBytes;
    readonly createRevision: number;
    readonly modRevision: number;
    readonly version: number;
    readonly lease?: string;
    constructor(found: KeyEntry);
    text(): string;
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
export interface LeaderHint {
    readonly id: string;
    readonly clientAddress: string;
    readonly term: number;
}
export type ErrorCode = "UNAVAILABLE" | "NOT_LEADER" | "TIMEOUT" | "OUTCOME_UNKNOWN" | "INVALID_ARGUMENT" | "RESOURCE_EXHAUSTED" | "SESSION_EXPIRED" | "COMPACTED" | "DAMAGED" | "ABORTED" | "UNAUTHENTICATED" | "PERMISSION_DENIED";
export interface BalsaErrorOptions {
    readonly cause?: unknown;
    readonly outcomeUnknown?: boolean;
}
export declare abstract class BalsaError extends Error {
    abstract readonly code: ErrorCode;
    abstract readonly retryable: boolean;
    readonly outcomeUnknown: boolean;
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
    constructor(message: string, options?: BalsaErrorOptions & {
        oldestRevision?: number | undefined;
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
export interface Holding {
    readonly term: number;
    readonly configuration: number;
    readonly rights: number;
    readonly quorum: number;
}
export interface Holdings extends Holding {
    readonly held: readonly number[];
    readonly notHeld: readonly number[];
}
export interface ErrorDetail {
    readonly code: ErrorCode;
    readonly message: string;
    readonly notExecuted: boolean;
    readonly leader: LeaderHint | undefined;
    readonly lasting?: boolean;
    readonly oldestRevision?: number;
}
export interface ClientRequest {
    readonly id: number;
    readonly body: ClientRequestBody;
}
export type ClientRequestBody = {
    readonly type: "command";
    readonly command: Uint8Array;
} | {
    readonly type: "hold";
    readonly command: Uint8Array;
} | ({
    readonly type: "read";
} & ReadRequest) | {
    readonly type: "openSession";
    readonly ttlMs: number;
} | {
    readonly type: "closeSession";
    readonly session: number;
};
export interface ServerHello {
    readonly protocol: number;
    readonly clusterId: Uint8Array;
    readonly nodeId: string;
    readonly leader: LeaderHint | undefined;
    readonly members: readonly string[];
}
export interface ServerResponse {
    readonly id: number;
    readonly body: ServerResponseBody;
}
export type ServerResponseBody = {
    readonly type: "result";
    readonly result: CommandResult;
} | ({
    readonly type: "read";
} & ReadResult) | {
    readonly type: "error";
    readonly error: ErrorDetail;
};
declare class Addresses {
    readonly given: readonly string[];
    constructor(given: readonly string[]);
    get told(): readonly string[];
    learn(members: readonly string[]): void;
}
export interface Target {
    readonly endpoint: string;
    readonly forward: boolean;
    readonly leader?: string;
}
export interface NodeStreamEvents {
    greeted(stream: NodeStream): void;
    told(stream: NodeStream): void;
    answered(stream: NodeStream, responses: readonly ServerResponse[]): void;
    held(stream: NodeStream, holdings: readonly Holdings[]): void;
    drained(stream: NodeStream): void;
    quiet(stream: NodeStream): void;
    revived(stream: NodeStream): void;
    lost(stream: NodeStream, error: Error, silent: boolean): void;
}
declare class NodeStream implements MessageListener {
    readonly target: Target;
    hello: ServerHello | undefined;
    serving: boolean;
    throttled: boolean;
    proven: boolean;
    constructor(target: Target, connector: Connector, clock: Clock, patienceMs: number, clusterId: Uint8Array, events: NodeStreamEvents);
    get congested(): boolean;
    add(request: ClientRequest, bytes: number): void;
    flush(): void;
    close(): void;
    arriving(): void;
    left(bytes: number): void;
    closed(why: StreamStatus | undefined): void;
    message(bytes: Uint8Array): void;
}
export type CallBody = {
    readonly type: "write";
    readonly operation: Operation;
    readonly fast?: boolean;
    readonly complete: (result: CommandResult) => void;
} | ({
    readonly type: "read";
    readonly complete: (result: ReadResult) => void;
} & ReadRequest);
export interface LinkEvents {
    ready(): void;
    answered(stream: NodeStream, responses: readonly ServerResponse[]): void;
    held(holdings: readonly Holdings[]): void;
    lost(stream: NodeStream, error: Error): void;
    wanted(): boolean;
}
declare class Dispatcher implements LinkEvents {
    constructor(addresses: Addresses, runtime: Runtime);
    get closed(): boolean;
    get leaderEndpoint(): string | undefined;
    submit(body: CallBody, size: number, timeoutMs: number, signal: AbortSignal | undefined, reject: (error: BalsaError) => void): void;
    close(): Promise<void>;
    ready(): void;
    wanted(): boolean;
    lost(stream: NodeStream, error: Error): void;
    answered(stream: NodeStream, responses: readonly ServerResponse[]): void;
    held(holdings: readonly Holdings[]): void;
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
    readonly reverse?: boolean | undefined;
    readonly keysOnly?: boolean | undefined;
    readonly pageSize?: number | undefined;
}
export type ReadPage = (query: RangeQuery, revision: number) => Promise<ReadResult>;
export declare class Scan<Item> implements AsyncIterable<Item> {
    constructor(read: ReadPage, query: RangeQuery, limit: number, revision: number, make: (entry: KeyEntry) => Item);
    get revision(): number | undefined;
    [Symbol.asyncIterator](): AsyncIterator<Item>;
}
declare class Requests {
    constructor(dispatcher: Dispatcher, timeoutMs: number, limits: SizeLimits);
    write(operation: Operation, options: CallOptions | undefined, complete: (result: CommandResult) => void, reject: (error: BalsaError) => void): void;
    writeOne(operation: Extract<Operation, {
        readonly type: "put" | "delete" | "cas";
    }>, options: WriteOptions | undefined, complete: (result: CommandResult) => void, reject: (error: BalsaError) => void): void;
    askLeases(leases: LeaseQuery, timeoutMs: number, complete: (found: readonly LeaseStatus[]) => void, reject: (error: BalsaError) => void): void;
    askRights(timeoutMs: number, complete: (rights: RightsTable) => void, reject: (error: BalsaError) => void): void;
    read(keys: Uint8Array[], range: RangeQuery | undefined, options: ReadOptions | undefined, complete: (result: ReadResult) => void, reject: (error: BalsaError) => void): void;
    scan<Item>(method: string, range: Range, options: ScanOptions | undefined, more: Partial<RangeQuery>, make: (entry: KeyEntry) => Item): Scan<Item>;
}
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
    readonly revision: number;
    readonly entry?: Entry;
    readonly previous?: Entry;
}
export interface DeletedRange {
    readonly revision: number;
    readonly deleted: number;
    readonly previous?: readonly Entry[];
}
export interface Child {
    readonly key: OwnBytes;
    readonly isFolder: boolean;
}
export type Is = "=" | "!=" | "<" | ">";
export type If = Range & {
    readonly is?: Is | undefined;
} & ({
    readonly value: Bytes;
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
type Operation$1 = {
    readonly put: Bytes;
    readonly value: Bytes;
    readonly previous?: boolean | undefined;
    readonly leaseId?: string | undefined;
} | {
    readonly delete: Bytes | Range;
    readonly previous?: boolean | undefined;
} | {
    readonly get: Bytes;
} | {
    readonly scan: Range;
    readonly limit?: number | undefined;
    readonly reverse?: boolean | undefined;
} | {
    readonly transaction: TransactionBody;
};
export interface TransactionBody {
    readonly if?: readonly If[] | undefined;
    readonly then?: readonly Operation$1[] | undefined;
    readonly else?: readonly Operation$1[] | undefined;
}
export type OperationResult = {
    readonly previous?: Entry;
} | {
    readonly deleted: number;
    readonly previous?: readonly Entry[];
} | {
    readonly entry?: Entry;
} | {
    readonly entries: readonly Entry[];
    readonly more: boolean;
} | {
    readonly succeeded: boolean;
    readonly results: readonly OperationResult[];
};
export interface TransactionResult {
    readonly revision: number;
    readonly succeeded: boolean;
    readonly results: readonly OperationResult[];
}
export type Update = (current: Entry | undefined) => Bytes | undefined | Promise<Bytes | undefined>;
export interface CallParts {
    readonly requests: Requests;
    readonly limits: SizeLimits;
    readonly clock: Clock;
    readonly timeoutMs: number;
}
export type Pairs = readonly (readonly [
    Bytes,
    Bytes
])[];
declare class KeyValueClient {
    constructor({ requests, limits, clock, timeoutMs }: CallParts);
    put(key: Bytes, value: Bytes, options: FastOptions): Promise<unknown>;
    put(key: Bytes, value: Bytes, options?: PutOptions): Promise<WriteResult>;
    putMany(pairs: Pairs, options: FastOptions): Promise<unknown>;
    putMany(pairs: Pairs, options?: LeaseOptions): Promise<{
        revision: number;
    }>;
    delete(key: Bytes, options: FastOptions): Promise<unknown>;
    delete(key: Bytes, options?: WriteOptions): Promise<DeleteResult>;
    cas(key: Bytes, condition: CasCondition, newValue: Bytes, options?: CasOptions): Promise<CasResult>;
    transaction(body: TransactionBody, options?: CallOptions): Promise<TransactionResult>;
    deleteRange(range: Range, options?: CallOptions & {
        readonly previous?: boolean;
    }): Promise<DeletedRange>;
    update(key: Bytes, change: Update, options?: CallOptions): Promise<{
        revision: number;
    }>;
    compact(revision: number, options?: CallOptions): Promise<{
        revision: number;
    }>;
    get(key: Bytes, options?: ReadOptions): Promise<Entry | undefined>;
    getMany(keys: readonly Bytes[], options?: ReadOptions): Promise<(Entry | undefined)[]>;
    read(keys: readonly Bytes[], options?: ReadOptions): Promise<{
        revision: number;
        entries: (Entry | undefined)[];
    }>;
    scan(range: Range, options?: ScanOptions): Scan<Entry>;
    keys(range: Range, options?: ScanOptions): Scan<OwnBytes>;
    list(prefix: Bytes, options?: ScanOptions & {
        readonly delimiter?: Bytes;
    }): Scan<Child>;
    history(key: Bytes, options?: Omit<ScanOptions, "reverse">): Scan<Change>;
    count(range: Range, options?: ReadOptions): Promise<number>;
}
export interface WatchRequest extends KeyRange {
    readonly revision: number;
    readonly previous: boolean;
}
export interface WatchEvent {
    readonly entry: KeyEntry;
    readonly previous: KeyEntry | undefined;
}
export interface NewsSource {
    readonly addresses: Addresses;
    readonly runtime: Runtime;
    readonly request: WatchRequest;
    readonly silenceMs: number;
}
export interface FeedReader {
    readonly isBehind: boolean;
    changed(events: readonly WatchEvent[]): void;
    moved(feed: Feed): void;
    failed(error: BalsaError): void;
}
declare class Feed {
    constructor(source: NewsSource);
    get arrived(): number;
    get connected(): boolean;
    get isOpen(): boolean;
    startingAt(revision: number): Feed;
    join(reader: FeedReader): void;
    leave(reader: FeedReader): void;
    resume(): void;
}
export interface WatchParts {
    readonly runtime: Runtime;
    readonly signal: AbortSignal | undefined;
    start(): Promise<number>;
    find(from: number): Found;
    findAnew(from: number): Found;
    over(watch: Watch): void;
}
export interface Found {
    readonly feed: Feed;
    readonly from: number;
}
export declare class Watch implements AsyncIterable<Change>, FeedReader {
    readonly begun: Promise<void>;
    constructor(parts: WatchParts);
    get revision(): number;
    get connected(): boolean;
    get isOver(): boolean;
    close(error?: BalsaError): void;
    [Symbol.asyncIterator](): AsyncIterator<Change>;
    byRevision(): AsyncIterableIterator<readonly Change[]>;
    changed(events: readonly WatchEvent[]): void;
    get isBehind(): boolean;
    moved(feed: Feed): void;
    failed(error: BalsaError): void;
}
export interface WatchOptions {
    readonly fromRevision?: number | undefined;
    readonly previous?: boolean | undefined;
    readonly timeoutMs?: number | undefined;
    readonly signal?: AbortSignal | undefined;
}
export interface QueueOptions {
    readonly ttlMs?: number | undefined;
    readonly signal?: AbortSignal | undefined;
}
export interface QueueCalls extends Pick<KeyValueClient, "put" | "read" | "scan"> {
    lease(options: {
        readonly ttlMs: number;
        readonly signal?: AbortSignal | undefined;
    }): Promise<Lease>;
    watch(range: Range, options?: WatchOptions): Watch;
}
export interface Reached {
    readonly client: QueueCalls;
    readonly key: string;
    readonly lease: Lease;
    readonly token: number;
    readonly revision: number;
}
declare class Turn {
    readonly key: string;
    readonly token: number;
    readonly signal: AbortSignal;
    constructor({ client, key, lease, token, revision }: Reached);
    protected leave(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
export declare class Lock extends Turn {
    release(): Promise<void>;
}
export declare class Leadership extends Turn {
    resign(): Promise<void>;
}
type RightsChange$1 = {
    readonly action: "enable" | "disable";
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
} | {
    readonly action: "grantRole" | "revokeRole";
    readonly user: string;
    readonly role: string;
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
export interface Rights {
    readonly enabled: boolean;
    readonly users: readonly {
        readonly name: string;
        readonly roles: readonly string[];
    }[];
    readonly roles: readonly {
        readonly name: string;
        readonly permissions: readonly RolePermission[];
    }[];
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
export interface ChangeOptions {
    readonly force?: boolean | undefined;
    readonly timeoutMs?: number | undefined;
}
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
    readonly dataDir: string | null;
    readonly compactedRevision: number | null;
    readonly checkpointIndex: number | null;
    readonly featureLevel: number | null;
    readonly disk: NodeDisk | null;
    readonly cache: NodeCache | null;
    readonly fastWrites: NodeFastWrites | null;
    readonly certificates: readonly NodeCertificate[] | null;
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
}
export interface ClusterStatus {
    readonly leader: string | null;
    readonly term: number;
    readonly nodes: readonly NodeStatus[];
}
export interface MirrorEvents {
    change: [
        change: Change
    ];
    error: [
        error: BalsaError
    ];
}
export interface MirrorSource {
    scan(): Scan<Entry>;
    watch(fromRevision: number): Watch;
}
export declare class Mirror extends EventEmitter<MirrorEvents> implements ReadonlyMap<string, Entry> {
    private constructor();
    static open(source: MirrorSource): Promise<Mirror>;
    get revision(): number;
    get connected(): boolean;
    close(): void;
    get size(): number;
    get(key: string): Entry | undefined;
    has(key: string): boolean;
    forEach(each: (entry: Entry, key: string, map: ReadonlyMap<string, Entry>) => void): void;
    entries(): MapIterator<[
        string,
        Entry
    ]>;
    keys(): MapIterator<string>;
    values(): MapIterator<Entry>;
    [Symbol.iterator](): MapIterator<[
        string,
        Entry
    ]>;
}
export declare class BalsaClient extends KeyValueClient {
    constructor(options: ClientOptions, simulated?: Runtime);
    watch(range: Range, options?: WatchOptions): Watch;
    mirror(range: Range): Promise<Mirror>;
    lease(options: LeaseTerms & CallOptions): Promise<Lease>;
    lock(name: string, options?: QueueOptions): Promise<Lock>;
    elect(name: string, { value, ...options }?: QueueOptions & {
        readonly value?: Bytes;
    }): Promise<Leadership>;
    leaderOf(name: string): Promise<Entry | undefined>;
    status(options?: {
        readonly timeoutMs?: number | undefined;
    }): Promise<ClusterStatus>;
    members(options?: {
        readonly timeoutMs?: number | undefined;
    }): Promise<readonly Member[]>;
    changeMembers(changes: readonly MemberChange[], options?: ChangeOptions): Promise<readonly Member[]>;
    changeRights(change: RightsChange$1, options?: {
        readonly timeoutMs?: number | undefined;
    }): Promise<void>;
    rights(options?: {
        readonly timeoutMs?: number | undefined;
    }): Promise<Rights>;
    issueToken(options?: {
        readonly ttlMs?: number | undefined;
        readonly timeoutMs?: number | undefined;
    }): Promise<Token>;
    transferLeader(to?: string, options?: {
        readonly timeoutMs?: number | undefined;
    }): Promise<TransferLeadershipResponse>;
    close(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
export { Operation$1 as Operation, RightsChange$1 as RightsChange, };
export {};
