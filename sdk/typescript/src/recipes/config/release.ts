// Defines a configuration release.

/**
 * A release. `secrets` names all of its secret items, whereas `values` only includes the secrets
 * that were revealed.
 */
export interface Release {
    /** Whether an active rollout is distributing this release. */
    isInRollout?: boolean;
    version: number;
    values: Record<string, unknown>;
    secrets: string[];
    /**
     * Tells us which copy is more recent. We can't use `version` for that, since a rollback
     * decreases it.
     */
    revision: number;
    stale?: boolean;
}

/** A release as it appears in a response body or an event payload. */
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

export function withoutSecrets(release: Release): Release {
    const secrets = new Set(release.secrets);
    const plain = Object.entries(release.values).filter(
        ([key]) => !secrets.has(key),
    );
    return { ...release, values: Object.fromEntries(plain) };
}
