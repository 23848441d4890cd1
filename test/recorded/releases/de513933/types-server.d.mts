import { Logger } from "pino";
export type NodeId = string;
export interface Setting<T> {
    readonly placeholder: string;
    readonly description: string;
    readonly defaultText: string;
    readonly defaultValue: T | undefined;
    readonly parse: (text: string) => T;
}
declare const LOG_LEVELS: readonly [
    "fatal",
    "error",
    "warn",
    "info",
    "debug",
    "trace",
    "silent"
];
export type LogLevel = (typeof LOG_LEVELS)[number];
declare const TLS_SETTINGS: Readonly<{
    tlsCert: Setting<string | undefined>;
    tlsKey: Setting<string | undefined>;
    tlsCa: Setting<string | undefined>;
    tlsCrl: Setting<string | undefined>;
    tlsClientAuth: Setting<boolean>;
    peerTlsCert: Setting<string | undefined>;
    peerTlsKey: Setting<string | undefined>;
    peerTlsCa: Setting<string | undefined>;
    peerTlsShared: Setting<boolean>;
    peerTlsCrl: Setting<string | undefined>;
}>;
declare const SETTINGS: Readonly<{
    followTlsCa: Setting<string | undefined>;
    followTlsCert: Setting<string | undefined>;
    followTlsKey: Setting<string | undefined>;
    followUser: Setting<string | undefined>;
    followPasswordFile: Setting<string | undefined>;
    heartbeatMs: Setting<number>;
    electionMs: Setting<number>;
    drainMs: Setting<number>;
    stopWaitMs: {
        defaultText: string;
        placeholder: string;
        description: string;
        defaultValue: number | undefined;
        parse: (text: string) => number;
    };
    maxKeyBytes: Setting<number>;
    maxValueBytes: Setting<number>;
    maxRequestBytes: Setting<number>;
    maxTxnOps: Setting<number>;
    memory: {
        defaultText: string;
        defaultValue: number;
        placeholder: string;
        description: string;
        parse: (text: string) => number;
    };
    maxWaitingProposals: Setting<number>;
    maxWaitingBytes: Setting<number>;
    maxUnwrittenBytes: Setting<number>;
    checkpointIntervalMs: Setting<number>;
    checkpointBytes: Setting<number>;
    logTailBytes: Setting<number>;
    logKeepBytes: Setting<number>;
    cacheBytes: Setting<number>;
    maxConnections: Setting<number>;
    minFreeBytes: Setting<number>;
    autoCompaction: Setting<boolean>;
    historyRevisions: {
        defaultText: string;
        defaultValue: number;
        placeholder: string;
        description: string;
        parse: (text: string) => number;
    };
    historyMs: {
        defaultText: string;
        defaultValue: number;
        placeholder: string;
        description: string;
        parse: (text: string) => number;
    };
    maxHistoryBytes: {
        defaultText: string;
        defaultValue: number;
        placeholder: string;
        description: string;
        parse: (text: string) => number;
    };
    scrubIntervalMs: Setting<number>;
    scrubBytesPerSecond: Setting<number>;
    compareStatesMs: Setting<number>;
    peerTransport: Setting<"builtin" | "grpc-js">;
    warmUp: Setting<boolean>;
    audit: Setting<boolean>;
    metricsPrefixes: Setting<boolean>;
    etcdMetrics: Setting<boolean>;
    slowMs: Setting<number>;
    logLevel: {
        placeholder: string;
        description: string;
        defaultText: string;
        defaultValue: "info";
        parse: typeof parseLogLevel;
    };
    tlsCert: Setting<string | undefined>;
    tlsKey: Setting<string | undefined>;
    tlsCa: Setting<string | undefined>;
    tlsCrl: Setting<string | undefined>;
    tlsClientAuth: Setting<boolean>;
    peerTlsCert: Setting<string | undefined>;
    peerTlsKey: Setting<string | undefined>;
    peerTlsCa: Setting<string | undefined>;
    peerTlsShared: Setting<boolean>;
    peerTlsCrl: Setting<string | undefined>;
    id: Setting<string>;
    data: Setting<string>;
    listen: Setting<string>;
    peerListen: Setting<string>;
    advertise: Setting<string>;
    peerAdvertise: Setting<string>;
    consoleAddresses: {
        placeholder: string;
        description: string;
        defaultText: string;
        defaultValue: undefined;
        parse: (text: string) => ReadonlyMap<string, string>;
    };
    healthListen: Setting<string | undefined>;
    peers: {
        placeholder: string;
        description: string;
        defaultText: string;
        defaultValue: undefined;
        parse: typeof parseMembers;
    };
    join: Setting<string | undefined>;
    joinAs: Setting<"learner" | "voter">;
    bootstrap: Setting<boolean>;
    selfRepair: Setting<boolean>;
    voters: {
        defaultText: string;
        defaultValue: number;
        placeholder: string;
        description: string;
        parse: (text: string) => number;
    };
    removeAfterMs: Setting<number>;
    leaderPriority: Setting<number>;
    slowLeaderHandover: Setting<boolean>;
    maxFeatureLevel: Setting<number>;
    clusterName: {
        defaultValue: string;
        placeholder: string;
        description: string;
        defaultText: string;
        parse: (text: string) => string;
    };
    cors: {
        placeholder: string;
        description: string;
        defaultText: string;
        defaultValue: Set<string>;
        parse: typeof parseOrigins;
    };
    writeMode: Setting<"raft" | "nilext">;
}>;
export type SettingKey = keyof typeof SETTINGS;
export type ValuesOf<S> = {
    readonly [K in keyof S]: S[K] extends Setting<infer T> ? T : never;
};
declare function parseOrigins(text: string): ReadonlySet<string>;
declare function parseMembers(text: string, callers?: string): ReadonlyMap<NodeId, string>;
declare function parseLogLevel(text: string): LogLevel;
export type Environment = Readonly<Record<string, string | undefined>>;
export type TlsKey = keyof typeof TLS_SETTINGS;
export interface NodeConfig extends Omit<ValuesOf<typeof SETTINGS>, "data" | "consoleAddresses" | "peerTransport" | "slowLeaderHandover" | TlsKey>, Partial<ValuesOf<typeof TLS_SETTINGS>> {
    readonly dataDir: string;
    readonly consoleAddresses?: ReadonlyMap<string, string> | undefined;
    readonly peerTransport?: "builtin" | "grpc-js";
    readonly slowLeaderHandover?: boolean;
    readonly maxEtcdRequestBytes?: number | undefined;
    readonly maxMixedKeyBytes?: number | undefined;
    readonly responseBytes: number;
    readonly borrowedCacheBytes?: number | undefined;
    readonly memorySource?: string | undefined;
    readonly maxWatches: number;
    readonly isFounder?: boolean | undefined;
    readonly hasLogLevel?: boolean | undefined;
}
export interface ConfigSources {
    readonly flags?: {
        readonly [K in SettingKey]?: GivenSetting | readonly string[] | undefined;
    };
    readonly env?: Environment;
    readonly file?: ConfigFile | undefined;
    readonly heapBytes?: number | undefined;
    readonly memoryBytes?: number | undefined;
    readonly memorySource?: string | undefined;
}
export type GivenSetting = string | number | boolean | Readonly<Record<string, string>>;
export interface ConfigFile {
    readonly path: string;
    readonly content: unknown;
}
export interface ResolvedConfig {
    readonly config: NodeConfig;
    readonly warnings: readonly string[];
    readonly newNodeProblem: string | undefined;
}
export declare function resolveConfig(sources: ConfigSources): ResolvedConfig;
export type Login = {
    readonly user: string;
    readonly password: string;
} | {
    readonly token: string;
};
export type ImmediateLogin = Login | {
    readonly tokenFile: string;
};
declare const NODE_ACTIONS: readonly [
    "start",
    "stop",
    "crash"
];
export type NodeAction = (typeof NODE_ACTIONS)[number];
export type ControlNode = (id: string, action: NodeAction) => Promise<void>;
export declare abstract class StopError extends Error {
    abstract readonly exitCode: number;
    constructor(message: string, options?: {
        cause?: unknown;
    });
}
export declare class ConfigurationError extends StopError {
    readonly exitCode = 2;
}
export declare class NotReadyError extends StopError {
    readonly exitCode = 3;
}
export declare class DamagedDataError extends StopError {
    readonly exitCode = 4;
}
export declare class DiskError extends StopError {
    readonly exitCode = 5;
}
export declare class DiskFullError extends StopError {
    readonly exitCode = 6;
}
export declare class WrongDirectoryError extends StopError {
    readonly exitCode = 7;
}
export declare class BrokenInvariantError extends StopError {
    readonly exitCode = 70;
}
export interface Contact {
    readonly incarnation: number;
    readonly peerAddress: string;
    readonly clientAddress: string;
}
export interface Configuration {
    readonly voters: readonly NodeId[];
    readonly outgoing: readonly NodeId[];
    readonly learners: readonly NodeId[];
    readonly learnersNext: readonly NodeId[];
    readonly autoLeave: boolean;
    readonly contacts: ReadonlyMap<NodeId, Contact>;
}
export interface DirectoryIdentity {
    readonly formatVersion: number;
    readonly clusterName: string;
    readonly clusterId: Uint8Array;
    readonly members: readonly NodeId[];
    readonly nodeId: NodeId;
    readonly joined: Configuration | undefined;
    readonly joinedIndex?: number;
    readonly alone: boolean;
    readonly restored?: true;
    readonly incarnation: number;
}
export interface ClusterToJoin extends Pick<DirectoryIdentity, "clusterName" | "clusterId"> {
    readonly configuration: Configuration;
    readonly configurationIndex?: number | undefined;
}
export type FindCluster = (unused?: DirectoryIdentity) => Promise<ClusterToJoin | undefined>;
export interface NodeOptions {
    readonly logger: Logger;
    readonly version: string;
    readonly buildCommit?: string | undefined;
    readonly join?: FindCluster | undefined;
    readonly traces?: boolean | undefined;
    readonly controlNode?: ControlNode | undefined;
    readonly featureLevel?: number | undefined;
}
export interface RunningNode {
    readonly clientAddress: string;
    readonly peerAddress: string;
    readonly healthAddress?: string | undefined;
    readonly incarnation: number;
    readonly isNew: boolean;
    readonly featureLevel: number;
    readonly stopped: Promise<StopError | undefined>;
    stop(): Promise<void>;
    kill(): Promise<void>;
}
export interface EmbeddedNodeOptions extends NodeOptions {
    readonly login?: ImmediateLogin | undefined;
}
export interface EmbeddedNode extends RunningNode, AsyncDisposable {
}
export declare function startNode(config: NodeConfig, options: EmbeddedNodeOptions): Promise<EmbeddedNode>;
export {};
