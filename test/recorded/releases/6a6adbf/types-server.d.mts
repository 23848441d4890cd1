import { Logger } from "pino";
export type NodeId = string;
export interface Setting<T> {
    readonly flag: string;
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
declare const SETTINGS: Readonly<{
    tlsCert: Setting<string>;
    tlsKey: Setting<string>;
    tlsCa: Setting<string>;
    tlsCrl: Setting<string>;
    tlsClientAuth: Readonly<Setting<boolean>>;
    peerTlsCert: Setting<string>;
    peerTlsKey: Setting<string>;
    peerTlsCa: Setting<string>;
    peerTlsCrl: Setting<string>;
    id: Setting<string>;
    data: Setting<string>;
    listen: Setting<string>;
    peerListen: Setting<string>;
    advertise: Setting<string>;
    peerAdvertise: Setting<string>;
    peers: Readonly<Setting<ReadonlyMap<string, string>>>;
    join: Setting<string>;
    joinAs: Readonly<Setting<"learner" | "voter">>;
    clusterName: Readonly<Setting<string>>;
    writeMode: Readonly<Setting<"nilext" | "raft">>;
    heartbeatMs: Setting<number>;
    electionMs: Setting<number>;
    maxKeyBytes: Setting<number>;
    maxValueBytes: Setting<number>;
    maxRequestBytes: Setting<number>;
    maxWaitingProposals: Readonly<Setting<number>>;
    maxWaitingBytes: Setting<number>;
    maxUnwrittenBytes: Setting<number>;
    checkpointIntervalMs: Setting<number>;
    checkpointBytes: Setting<number>;
    logTailBytes: Setting<number>;
    logKeepBytes: Setting<number>;
    cacheBytes: Setting<number>;
    maxConnections: Readonly<Setting<number>>;
    minFreeBytes: Setting<number>;
    autoCompaction: Readonly<Setting<boolean>>;
    historyRevisions: Readonly<Setting<number>>;
    historyMs: Setting<number>;
    maxHistoryBytes: Setting<number>;
    scrubIntervalMs: Setting<number>;
    scrubBytesPerSecond: Setting<number>;
    compareStatesMs: Setting<number>;
    audit: Readonly<Setting<boolean>>;
    logLevel: Readonly<Setting<"debug" | "error" | "fatal" | "info" | "silent" | "trace" | "warn">>;
}>;
export type SettingKey = keyof typeof SETTINGS;
export type GivenSetting = string | number | boolean | Readonly<Record<string, string>>;
export interface TlsConfig {
    readonly tlsCert?: string | undefined;
    readonly tlsKey?: string | undefined;
    readonly tlsCa?: string | undefined;
    readonly tlsCrl?: string | undefined;
    readonly tlsClientAuth?: boolean;
    readonly peerTlsCert?: string | undefined;
    readonly peerTlsKey?: string | undefined;
    readonly peerTlsCa?: string | undefined;
    readonly peerTlsCrl?: string | undefined;
}
export interface NodeConfig extends TlsConfig {
    readonly id: NodeId;
    readonly dataDir: string;
    readonly listen: string;
    readonly peerListen: string;
    readonly advertise: string;
    readonly peerAdvertise: string;
    readonly peers: ReadonlyMap<NodeId, string>;
    readonly clusterName: string;
    readonly join: string | undefined;
    readonly joinAs: "voter" | "learner";
    readonly writeMode: "raft" | "nilext";
    readonly heartbeatMs: number;
    readonly electionMs: number;
    readonly maxKeyBytes: number;
    readonly maxValueBytes: number;
    readonly maxRequestBytes: number;
    readonly maxWaitingProposals: number;
    readonly maxWaitingBytes: number;
    readonly maxUnwrittenBytes: number;
    readonly checkpointIntervalMs: number;
    readonly checkpointBytes: number;
    readonly logTailBytes: number;
    readonly logKeepBytes: number;
    readonly cacheBytes: number;
    readonly maxConnections: number;
    readonly minFreeBytes: number;
    readonly autoCompaction: boolean;
    readonly historyRevisions: number;
    readonly historyMs: number;
    readonly maxHistoryBytes: number;
    readonly scrubIntervalMs: number;
    readonly scrubBytesPerSecond: number;
    readonly compareStatesMs: number;
    readonly audit: boolean;
    readonly logLevel: LogLevel;
}
export interface ConfigSources {
    readonly flags?: {
        readonly [K in SettingKey]?: GivenSetting | readonly string[] | undefined;
    };
    readonly env?: Readonly<Record<string, string | undefined>>;
    readonly file?: ConfigFile | undefined;
    readonly heapBytes?: number | undefined;
}
export interface ConfigFile {
    readonly path: string;
    readonly content: unknown;
}
export interface ResolvedConfig {
    readonly config: NodeConfig;
    readonly warnings: readonly string[];
}
export declare function resolveConfig(sources: ConfigSources): ResolvedConfig;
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
export interface Identity {
    readonly formatVersion: number;
    readonly clusterName: string;
    readonly clusterId: Uint8Array;
    readonly members: readonly NodeId[];
    readonly nodeId: NodeId;
    readonly joined: Configuration | undefined;
    readonly alone: boolean;
    readonly incarnation: number;
}
export interface ClusterToJoin extends Pick<Identity, "clusterName" | "clusterId"> {
    readonly configuration: Configuration;
}
export declare abstract class StopError extends Error {
    abstract readonly exitCode: number;
    constructor(message: string, options?: {
        cause?: unknown;
    });
}
export declare class ConfigurationError extends StopError {
    readonly exitCode = 2;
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
export interface RunningNode {
    readonly clientAddress: string;
    readonly peerAddress: string;
    readonly incarnation: number;
    readonly isNew: boolean;
    readonly featureLevel: number;
    readonly stopped: Promise<StopError | undefined>;
    stop(): Promise<void>;
}
export interface NodeOptions {
    readonly logger: Logger;
    readonly version: string;
    readonly join?: (() => Promise<ClusterToJoin>) | undefined;
}
export declare function startNode(config: NodeConfig, options: NodeOptions): Promise<RunningNode>;
export {};
