// A release of a configuration.

/** `secrets` names all secret items. `values` has only the revealed ones. */
export interface Release {
    /** Whether an active rollout is distributing this release. */
    isInRollout?: boolean;
    version: number;
    values: Record<string, unknown>;
    secrets: string[];
    /**
     * Tells which of two copies is newer. `version` cannot, as a rollback lowers it.
     */
    revision: number;
    stale?: boolean;
}

/** A response, or the data of an event. */
export interface ConfigDocument extends Partial<Release> {
    items?: Record<string, { secret?: boolean }>;
    in_rollout?: boolean;
}

export function releaseOf(document: ConfigDocument, stale = false): Release {
    const { version = 0, revision = 0, values = {} } = document;
    const { secrets = [], items = {} } = document;
    const revealed = Object.keys(items).filter((key) => items[key]?.secret);
    return {
        version,
        revision,
        values,
        stale,
        isInRollout: document.in_rollout,
        secrets: [...secrets, ...revealed],
    };
}
