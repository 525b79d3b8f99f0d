// Types for the JSDoc comments of the console. Browsers never load this file.

/** The schemas of the REST API. `scripts/lint-web.sh` generates their file. */
type Api = import("./openapi.js").components["schemas"];
type Problem = Error & Partial<Omit<Api["Problem"], "cause">>;

/** JSON without a schema: stored values, and responses of the etcd gateway. */
type Json = any;
type Strings = Record<string, string>;

declare const Scalar: {
    createApiReference(selector: string, options: object): unknown;
};

interface JSON {
    rawJSON(text: string): Json;
}

// ---- Requests

interface RequestOptions {
    body?: Json;
    headers?: Strings;
    signal?: AbortSignal;
}

type ApiCall = [method: string, path: string, body?: Json, headers?: Strings];

/** The last response for a path, which polling keeps current. */
interface Source<T extends Record<string, Json> = Json> {
    path: string;
    value?: T;
    items: T["items"];
    error?: Problem;
    /** The member's time when `value` arrived. */
    receivedAt?: number;
    /** Whether the last read failed. Without a response, it sets no `error`. */
    isStale?: boolean;
    itemsMax?: number;
    intervalMs?: number;
    /** The last frame that used this source. */
    frame?: number;
    /** Absent while the source is paused. */
    polling?: AbortController;
    /** The `receivedAt` of the last value whose leases were recorded. */
    leasesRecordedAt?: number;
}

type ListSource<Item> = Source<{ items: Item[]; next_page_token?: string }>;

// ---- The virtual DOM

interface VNode {
    tag: string;
    props: Props;
    children: (VNode | string)[];
}

type Child = VNode | string | number | boolean | Child[];
type EventOf<E, Target = HTMLElement> = E & { target: Target };

interface Props {
    key?: string | number;
    style?: Record<string, string | number>;
    ready?(node: HTMLElement): void;
    oncancel?(event: Event): void;
    onchange?(event: EventOf<Event, HTMLInputElement>): void;
    onclick?(event: EventOf<MouseEvent>): void;
    oninput?(event: EventOf<Event, HTMLInputElement>): void;
    onpointerenter?(event: PointerEvent): void;
    [attribute: string]: any;
}

/** What `render` stores in the nodes of the document. */
interface Node {
    key?: Props["key"];
    props?: Props;
    isReady?: boolean;
}

// ---- Views

interface View {
    title: string;
    show(): Child;
}

/** The state of the view, from the URL. */
interface Page {
    ns: string;
    view: string;
    parts: string[];
    params: Strings;
    query: string;
}

interface Toast {
    id?: number;
    text?: string;
    isBad?: boolean;
    /** A warning stays until the user dismisses it, also on other pages. */
    isWarning?: boolean;
    link?: string;
    undo?(): void;
}

/** The values of a form's inputs, by name. */
type Form = Record<string, any>;

interface Confirmation {
    title: string;
    text?: Child;
    /** The initial values of the fields. */
    form?: Form;
    /** The inputs below the text. */
    fields?(form: Form): Child;
    action: string;
    danger?: boolean;
    /** A name that the user has to type first. */
    typed?: string;
    request?(form: Form): ApiCall;
    /** Runs in place of `request`. The dialog then shows no command. */
    run?(form: Form): Promise<unknown>;
    /** The toast after success. */
    done?: string;
}

interface Column<Row> {
    head: string;
    /** A share of the table's width, or a CSS length. */
    width: number | string;
    /** The narrowest table that shows this column, in pixels. */
    minTableWidth?: number;
    /** Whether cells are aligned at the end. */
    alignEnd?: boolean;
    /** Whether `sort` puts the highest value first. */
    descending?: boolean;
    cell: (row: Row) => Child;
    /** A second line, on phones only. */
    subtitle?: (row: Row) => Child;
    sort?: (row: Row) => string | number;
}

/** The fields that tell who is behind a claim or a session. */
interface SessionNames {
    name?: string;
    owner?: string;
    session?: string;
}

interface Table<Row> {
    id: string;
    rows: (Row & { id?: string; name?: string; gone?: boolean })[];
    columns: Column<Row>[];
    /** The key of the selected row. */
    selected?: string;
    url?: (row: Row) => string;
    key?: (row: Row & { id?: string; name?: string }) => string;
}

interface Listing<Row> extends Partial<Table<Row>> {
    title: string;
    source: Source;
    columns: Column<Row>[];
    /** The texts in which the filter searches. */
    words?: (row: Row) => string[];
    filter: string;
    tools?: Child;
    above?: Child;
    empty?: Child;
}

type Severity = "good" | "warn" | "bad";

interface Notice {
    severity: Severity;
    what: string;
    why: string;
    url?: string;
}

/** A search result. Its `state` has the fields of its kind. */
type Resource = Omit<Api["FoundResource"], "state"> & { state?: Json };

type KeyRow = Partial<
    Api["KeyDocument"] & Api["KeyFolder"] & { name: string; value: string }
>;

interface User {
    name: string;
    roles: string[];
}

// ---- Configuration

type ConfigSet = Api["ListedConfig"];
type Rollout = Partial<Api["RolloutDocument"]>;
type Item = Partial<
    Omit<Api["ItemDocument"], "value"> & {
        name: string;
        value: Json;
    }
>;
type Items = Record<string, Item>;
type Patch = { path: string }[];

/** A change that is not published yet. */
interface Edit {
    app: string;
    env: string;
    /** The configuration's path, which includes its namespace. */
    path: string;
    name: string;
    /** Absent for a deletion. */
    item?: Item;
    /** The release that was live when the user made it; 0 if none was. */
    base: number;
}

/** A key of a configuration, before and after a change. */
interface DiffRow {
    name: string;
    was?: Item;
    now?: Item;
    change?: boolean;
    edit?: Edit;
    note?: string;
    /** Whether the row stands for the schema, and not for a key. */
    isSchema?: boolean;
}

interface DiffLine {
    sign: " " | "-" | "+";
    text: string;
}

/** The data for a tab of a configuration. */
interface Tab {
    app: string;
    env: string;
    set: ConfigSet;
    rows: DiffRow[];
    changes: DiffRow[];
    /** The version of the live release; 0 if there is none. */
    live: number;
    /** The JSON text of its schema. */
    liveSchema?: string;
    /** Has a value once the releases behind `rows` are loaded. */
    source: Source;
    selected?: string;
}

/** A flag of the live release, and its evaluation for an empty context. */
interface FlagRow {
    name: string;
    value: Json;
    /** The live release, if `value` is from it. */
    base?: number;
    result: Partial<Api["Evaluated"] & Api["NotEvaluated"]>;
}

interface Flag {
    state: string;
    variants: Record<string, Json>;
    defaultVariant: string;
    targeting?: Json;
}
