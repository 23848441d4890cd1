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
export type ImmediateLogin = Login | {
    readonly tokenFile: string;
};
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
export interface Operation<Input = unknown, Output = unknown> {
    readonly process: number | string;
    readonly key: string;
    readonly input: Input;
    readonly output: Output | undefined;
    readonly call: number;
    readonly return: number;
    readonly callTime?: number;
    readonly returnTime?: number;
}
export type OperationKind = "read" | "write" | "cas" | "delete";
export interface Model<State, Input, Output> {
    readonly name: string;
    readonly initial: State;
    readonly anything?: State;
    step(state: State, input: Input, output: Output | undefined): State | undefined;
    keyOf(state: State): string;
    observes(input: Input, output: Output | undefined): boolean;
    focus?(operations: readonly Operation<Input, Output>[]): {
        readonly model: Model<State, Input, Output>;
        readonly operations: readonly Operation<Input, Output>[];
    };
    loosen?(input: Input): Input;
    readonly level?: {
        of(state: State): number;
        ceiling(input: Input, output: Output | undefined): number;
    };
    checkWhole?(history: readonly Operation<Input, Output>[]): readonly WholeProblem<Input, Output>[];
    describe(input: Input, output: Output | undefined): string;
    describeState(state: State): string;
    kind(input: Input): OperationKind;
}
export interface WholeProblem<Input, Output> {
    readonly operations: readonly [
        Operation<Input, Output>,
        Operation<Input, Output>
    ];
    readonly explanation: string;
}
export interface Window<Input = unknown, Output = unknown> {
    readonly operations: readonly Operation<Input, Output>[];
    readonly context: readonly Operation<Input, Output>[];
    readonly isAnyStart: boolean;
    readonly order: readonly Operation<Input, Output>[];
    readonly blocked: Operation<Input, Output>;
    readonly minimal: boolean;
}
export interface Violation<Input = unknown, Output = unknown> {
    readonly key: string;
    readonly window: Window<Input, Output>;
    readonly explanation: string;
    readonly history: readonly Operation<Input, Output>[];
    readonly order: readonly Operation<Input, Output>[];
    readonly blocked: Operation<Input, Output>;
}
export type Verdict = "linearizable" | "violation" | "undecided";
export interface CheckResult<State = unknown, Input = unknown, Output = unknown> {
    readonly verdict: Verdict;
    readonly violations: readonly Violation<Input, Output>[];
    readonly undecided: readonly string[];
    readonly operations: number;
    readonly keys: number;
    readonly steps: number;
    readonly model: Model<State, Input, Output>;
}
export interface KvEntry {
    readonly value: string;
    readonly modRevision?: number;
    readonly createRevision?: number;
    readonly version?: number;
}
export type KvExpectation = {
    readonly value: string;
} | {
    readonly modRevision: number;
} | {
    readonly absent: true;
};
export type KvInput = {
    readonly op: "get";
} | {
    readonly op: "put";
    readonly value: string;
} | {
    readonly op: "delete";
} | {
    readonly op: "cas";
    readonly expected: KvExpectation;
    readonly value: string;
};
export interface KvOutput {
    readonly revision?: number;
    readonly entry?: KvEntry | null;
    readonly deleted?: boolean;
    readonly succeeded?: boolean;
    readonly current?: KvEntry | null;
}
export type EventType = "invoke" | "ok" | "fail" | "info";
export interface HistoryEvent {
    readonly process: number | string;
    readonly type: EventType;
    readonly time?: number;
    readonly op?: string;
    readonly key?: string;
    readonly value?: unknown;
    readonly expected?: unknown;
    readonly keys?: readonly string[];
    readonly pairs?: readonly (readonly [
        key: string,
        value: unknown
    ])[];
    readonly revision?: number;
    readonly entry?: KvEntry | null;
    readonly entries?: readonly (KvEntry | null)[];
    readonly deleted?: boolean;
    readonly succeeded?: boolean;
    readonly current?: KvEntry | null;
    readonly error?: string;
}
export interface ComposeOptions {
    readonly files: readonly string[];
    readonly project?: string;
    readonly run?: RunCommand;
}
export type RunCommand = (program: string, args: readonly string[], input?: string) => Promise<string>;
export declare const FAULT_KINDS: readonly [
    "kill",
    "stop",
    "pause",
    "cut",
    "slow",
    "disk"
];
export type FaultKind = (typeof FAULT_KINDS)[number];
export interface Slowness {
    readonly delayMs: number;
    readonly lossRate: number;
    readonly mbitPerSecond?: number;
}
export interface ChaosTarget {
    readonly nodes: readonly string[];
    readonly endpoints: ReadonlyMap<string, string>;
    readonly supports: ReadonlySet<FaultKind>;
    kill(id: string): Promise<void>;
    stop(id: string): Promise<void>;
    start(id: string): Promise<void>;
    pause(id: string): Promise<void>;
    resume(id: string): Promise<void>;
    cut(from: string, to: string): Promise<void>;
    slow(id: string, slowness: Slowness): Promise<void>;
    fillDisk(id: string): Promise<void>;
    log(id: string, sinceMs: number): Promise<string>;
    heal(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
export declare function openComposeTarget(options: ComposeOptions): Promise<ChaosTarget>;
export declare class FaultsError extends Error {
    readonly name = "FaultsError";
}
export type Who = string;
export type Action = {
    readonly do: "kill" | "stop" | "start" | "pause" | "resume";
    readonly node: Who;
    readonly as?: string;
} | {
    readonly do: "cut";
    readonly from: Who;
    readonly to: Who;
} | {
    readonly do: "isolate";
    readonly node: Who;
    readonly direction?: "in" | "out" | "both";
    readonly as?: string;
} | {
    readonly do: "split";
    readonly nodes: readonly Who[];
} | ({
    readonly do: "slow";
    readonly node: Who;
} & Slowness) | {
    readonly do: "fillDisk";
    readonly node: Who;
    readonly as?: string;
} | {
    readonly do: "heal";
} | {
    readonly do: "remember";
    readonly node: Who;
    readonly as: string;
};
export type Expectation = {
    readonly expect: "service";
    readonly withinMs: number;
} | {
    readonly expect: "no-service";
    readonly forMs: number;
} | {
    readonly expect: "leader";
    readonly withinMs: number;
    readonly is?: Who;
    readonly not?: Who;
    readonly termOf?: string;
} | {
    readonly expect: "role";
    readonly withinMs: number;
    readonly node: Who;
    readonly role: "leader" | "follower";
} | {
    readonly expect: "agreement";
    readonly withinMs: number;
} | {
    readonly expect: "no-failures";
};
export type Step = Action | Expectation | {
    readonly waitMs: number;
};
export declare function describeStep(step: Step, nodeOf?: (name: string) => string): string;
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
export interface NodeView {
    readonly id: string;
    readonly role: string;
    readonly term: number;
    readonly leader: string;
    readonly lastApplied: number;
    readonly lastIndex: number;
    readonly stateHash: string;
}
export interface RoleSpan {
    readonly id: string;
    readonly role: string;
    readonly term: number;
    readonly fromMs: number;
    readonly toMs: number;
}
export interface FaultSpan {
    readonly kind: FaultKind;
    readonly label: string;
    readonly nodes: readonly string[];
    readonly fromMs: number;
    readonly toMs: number;
}
export declare class LocalTarget implements ChaosTarget {
    readonly nodes: readonly string[];
    readonly endpoints: ReadonlyMap<string, string>;
    readonly supports: ReadonlySet<FaultKind>;
    private constructor();
    static open(dir: string, status?: Connector["status"], clock?: Clock): Promise<LocalTarget>;
    kill(id: string): Promise<void>;
    stop(id: string): Promise<void>;
    start(id: string): Promise<void>;
    pause(id: string): Promise<void>;
    resume(id: string): Promise<void>;
    cut(from: string, to: string): Promise<void>;
    slow(id: string, slowness: Slowness): Promise<void>;
    fillDisk(): Promise<void>;
    log(id: string): Promise<string>;
    heal(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
export interface Second {
    readonly ok: number;
    readonly failed: number;
    readonly unknown: number;
    readonly p50: number | null;
    readonly p99: number | null;
}
export interface Gap {
    readonly fromMs: number;
    readonly toMs: number;
}
export interface LinkFaults {
    readonly cuts: readonly (readonly [
        from: string,
        to: string
    ])[];
    readonly slow: Readonly<Record<string, Slowness>>;
}
export declare const NO_LINK_FAULTS: LinkFaults;
export interface RelayOptions {
    readonly nodes: ReadonlyMap<string, number>;
    readonly clock?: Clock;
    readonly random?: () => number;
}
export declare class Relay {
    private constructor();
    static listen(options: RelayOptions): Promise<Relay>;
    get nodes(): readonly string[];
    address(from: string, to: string): string;
    get faults(): LinkFaults;
    setFaults(faults: LinkFaults): void;
    [Symbol.asyncDispose](): Promise<void>;
    close(): Promise<void>;
}
export interface UniqueWrites {
    readonly acknowledged: readonly string[];
    readonly unknown: readonly string[];
    readonly failed: readonly string[];
}
export type ProblemKind = "not-linearizable" | "undecided" | "lost" | "applied-twice" | "undead" | "two-leaders" | "replicas-differ" | "died" | "not-settled" | "expectation" | "step";
export interface Problem {
    readonly kind: ProblemKind;
    readonly text: string;
}
export interface FinalNode {
    readonly id: string;
    readonly lastApplied: number;
    readonly stateHash: string;
}
export interface Evidence {
    readonly history: readonly HistoryEvent[];
    readonly unique: UniqueWrites;
    readonly versions: ReadonlyMap<string, number>;
    readonly leaders: ReadonlyMap<number, ReadonlySet<string>>;
    readonly replicas: readonly FinalNode[];
}
export interface Judgement {
    readonly problems: readonly Problem[];
    readonly check: CheckResult<unknown, KvInput, KvOutput> | undefined;
}
export declare function judge(evidence: Evidence, options?: {
    readonly maxSteps?: number;
}): Judgement;
export interface ExpectationResult {
    readonly text: string;
    readonly atMs: number;
    readonly tookMs: number;
    readonly wrong: string | undefined;
}
export interface ChaosResult {
    readonly verdict: "ok" | "violation";
    readonly problems: readonly Problem[];
    readonly name: string;
    readonly seed: number;
    readonly nodes: readonly string[];
    readonly durationMs: number;
    readonly healedMs: number;
    readonly operations: {
        readonly ok: number;
        readonly failed: number;
        readonly unknown: number;
        readonly errors: Readonly<Record<string, number>>;
    };
    readonly unique: {
        readonly acknowledged: number;
        readonly unknown: number;
        readonly failed: number;
    };
    readonly checked: {
        readonly verdict: string;
        readonly operations: number;
        readonly keys: number;
        readonly steps: number;
    };
    readonly terms: number;
    readonly loggedTerms: number;
    readonly stateHash: string | null;
    readonly faults: readonly FaultSpan[];
    readonly roles: readonly RoleSpan[];
    readonly seconds: readonly Second[];
    readonly gaps: readonly Gap[];
    readonly expectations: readonly ExpectationResult[];
    readonly skipped: number;
}
export interface ChaosRecords {
    readonly result: ChaosResult;
    readonly historyText: string;
    readonly check: CheckResult<unknown, KvInput, KvOutput> | undefined;
}
export interface ReportOptions {
    readonly check?: CheckResult<unknown, KvInput, KvOutput> | undefined;
}
export declare function renderChaosReport(result: ChaosResult, { check }?: ReportOptions): string;
export interface ChaosOptions {
    readonly target: ChaosTarget;
    readonly name: string;
    readonly steps: readonly Step[];
    readonly seed: number;
    readonly strict: boolean;
    readonly clients?: number;
    readonly fast?: boolean;
    readonly tls?: TlsOptions | undefined;
    readonly login?: ImmediateLogin | undefined;
    readonly signal?: AbortSignal;
    readonly onEvent?: (event: ChaosEvent) => void;
}
export interface ChaosEvent {
    readonly atMs: number;
    readonly kind: "step" | "skipped" | "met" | "not-met" | "phase";
    readonly text: string;
}
export interface Snapshot {
    readonly atMs: number;
    readonly nodes: readonly NodeView[];
    readonly leader: string | undefined;
    readonly operations: Readonly<Record<"ok" | "failed" | "unknown", number>>;
    readonly perSecond: number;
    readonly faults: readonly string[];
}
export declare class ChaosRun {
    constructor(options: ChaosOptions);
    snapshot(): Snapshot;
    run(): Promise<ChaosRecords>;
}
export interface Scenario {
    readonly name: string;
    readonly about: string;
    readonly nodes: number;
    readonly steps: readonly Step[];
}
export declare function parseScenario(text: string): Scenario;
export interface ScheduleOptions {
    readonly seed: number;
    readonly nodes: readonly string[];
    readonly kinds: readonly FaultKind[];
    readonly durationMs: number;
}
export declare function randomSchedule({ seed, nodes, kinds, durationMs }: ScheduleOptions): Step[];
export {};
