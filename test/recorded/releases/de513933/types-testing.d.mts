import { BalsaClient, type ClientOptions } from "./types.mjs";
export interface TestClusterOptions {
    readonly nodes?: number | undefined;
    readonly settings?: Readonly<Record<string, string | number | boolean>> | undefined;
}
export interface TestCluster extends AsyncDisposable {
    readonly endpoints: string[];
    readonly nodes: readonly TestNode[];
    client(options?: Partial<ClientOptions>): BalsaClient;
    leader(): Promise<TestNode>;
    stop(): Promise<void>;
}
export interface TestNode {
    readonly id: string;
    readonly endpoint: string;
    kill(): Promise<void>;
    restart(): Promise<void>;
}
export declare function startTestCluster(options?: TestClusterOptions): Promise<TestCluster>;
