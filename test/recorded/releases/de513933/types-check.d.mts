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
export interface CheckOptions {
    readonly maxSteps?: number;
}
export declare function check<State, Input, Output>(history: readonly Operation<Input, Output>[], model: Model<State, Input, Output>, { maxSteps }?: CheckOptions): CheckResult<State, Input, Output>;
export type AppendInput = {
    readonly op: "get";
} | {
    readonly op: "put";
    readonly value: string;
} | {
    readonly op: "append";
    readonly value: string;
};
export interface AppendOutput {
    readonly value?: string;
}
export interface State {
    readonly text: string | undefined | null;
}
export declare const appendModel: Model<State, AppendInput, AppendOutput>;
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
export interface Revision {
    readonly value: number;
    readonly exact: boolean;
    readonly below: number;
}
export interface KvRecord {
    readonly value: string;
    readonly version: number | undefined;
    readonly created: Revision;
    readonly modified: Revision;
}
declare const ANYTHING = "anything";
export interface KvState {
    readonly floor: number;
    readonly record: KvRecord | typeof ANYTHING | undefined;
}
export declare const kvModel: Model<KvState, KvInput, KvOutput>;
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
export declare class HistoryError extends Error {
    readonly name = "HistoryError";
}
export declare function toOperations<Input, Output>(events: Iterable<HistoryEvent>): Operation<Input, Output>[];
export declare const MODEL_NAMES: readonly [
    "kv",
    "register",
    "append"
];
export type ModelName = (typeof MODEL_NAMES)[number];
export declare function modelFor(events: readonly HistoryEvent[]): ModelName | undefined;
export declare function foreignTo(name: ModelName, events: readonly HistoryEvent[]): string | undefined;
export declare function checkEvents(events: readonly HistoryEvent[], name: ModelName, options?: CheckOptions): CheckResult;
export type RegisterValue = string | number | boolean | null;
export type RegisterInput = {
    readonly op: "read";
} | {
    readonly op: "write";
    readonly value: RegisterValue;
} | {
    readonly op: "cas";
    readonly expected: RegisterValue;
    readonly value: RegisterValue;
};
export interface RegisterOutput {
    readonly value?: RegisterValue;
    readonly succeeded?: boolean;
}
declare const OTHER: unique symbol;
declare const ANYTHING$1: unique symbol;
type State$1 = RegisterValue | typeof OTHER | typeof ANYTHING$1;
export declare const registerModel: Model<State$1, RegisterInput, RegisterOutput>;
export type Fields = Omit<HistoryEvent, "process" | "type" | "time" | "op">;
type Request$1 = Fields & {
    readonly op: string;
};
export declare class HistoryRecorder {
    constructor(clock: Pick<Clock, "now">);
    invoke(process: number | string, request: Request$1): void;
    ok(process: number | string, response?: Fields): void;
    fail(process: number | string, error?: string): void;
    info(process: number | string, error?: string): void;
    get events(): readonly HistoryEvent[];
    operations<Input, Output>(): Operation<Input, Output>[];
    toText(): string;
}
export declare function parseHistory(text: string): HistoryEvent[];
export declare function formatHistory(events: Iterable<HistoryEvent>): string;
export interface HtmlOptions {
    readonly title?: string;
}
export declare function renderHtml<State, Input, Output>(result: CheckResult<State, Input, Output>, { title }?: HtmlOptions): string;
export declare function renderText<State, Input, Output>(result: CheckResult<State, Input, Output>): string;
export { Request$1 as Request, };
export {};
