// A release of a configuration, and the events that lead to the next one.

/** `secrets` names all secret items. `values` has only the revealed ones. */
export interface Release {
    /** Known not to be that of an active rollout. A stream does not tell. */
    isLive?: boolean;
    version: number;
    values: Record<string, unknown>;
    secrets: string[];
    /** Orders two copies. The version cannot: an aborted rollout lowers it. */
    revision: number;
    stale?: boolean;
}

/** A response, or the data of an event. */
export interface ConfigDocument extends Partial<Release> {
    items?: Record<string, { secret?: boolean }>;
    changes?: { key: string; value?: unknown; secret?: boolean }[];
}

export function releaseOf(document: ConfigDocument): Release {
    const { version = 0, revision = 0, values = {}, stale } = document;
    const { secrets = [], items = {} } = document;
    const revealed = Object.keys(items).filter((key) => items[key]?.secret);
    return {
        version,
        revision,
        values,
        stale,
        secrets: [...secrets, ...revealed],
    };
}

/** Applies the data of an event `part` or `release`. */
export function updated(before: Release, event: ConfigDocument): Release {
    const values = new Map(Object.entries(before.values));
    const secrets = new Set(before.secrets);
    for (const { key, value, secret } of event.changes ?? []) {
        if (value === undefined) values.delete(key);
        else values.set(key, value);
        if (secret) secrets.add(key);
        else secrets.delete(key);
    }
    return releaseOf({
        ...event,
        values: Object.fromEntries(values),
        secrets: [...secrets],
    });
}
