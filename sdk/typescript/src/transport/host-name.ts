// Resolves the host of a configured URL to the addresses of its members.

import dns, { type LookupAddress } from "node:dns";
import { isIP } from "node:net";
import { urlToHttpOptions } from "node:url";
import type { Options } from "../base/defaults.js";
import { clock } from "../base/time.js";

const LOOKUP_INTERVAL_MS = 1000;

/** The host of a configured URL, and what its last lookup has found. */
export class HostName {
    readonly host: string;
    /** The IP addresses that it has resolved to, each with its fallback. */
    addresses = new Map<string, string | undefined>();
    #error: unknown;
    #lookup?: Promise<void>;
    #lookedUpAt = -Infinity;

    constructor(
        readonly url: URL,
        readonly tls: Options["tls"],
        private readonly onResolved: (name: HostName) => void,
    ) {
        this.host = urlToHttpOptions(url).hostname!;
    }

    /** Waits for the first address. */
    async resolve(): Promise<void> {
        this.refresh();
        await this.#lookup;
        if (this.addresses.size === 0) throw this.#error;
    }

    /** Looks the name up in the background. */
    refresh(): void {
        const isDue = clock() >= this.#lookedUpAt + LOOKUP_INTERVAL_MS;
        if (!isDue || this.#lookup || isIP(this.host)) return;
        this.#lookedUpAt = clock();
        this.#lookup = dns.promises
            .lookup(this.host, { all: true })
            .then((found) => this.#update(found))
            .catch((error) => void (this.#error = error))
            .finally(() => (this.#lookup = undefined));
    }

    /**
     * IPv4 and IPv6 usually reach the same members, which often listen on only one
     * of them. So an IPv6 address is just the fallback of an IPv4 address.
     */
    #update(found: LookupAddress[]): void {
        const ipv4 = ipsOf(found, 4);
        const ipv6 = ipsOf(found, 6);
        const [ips, fallbacks] = ipv4.length > 0 ? [ipv4, ipv6] : [ipv6, []];
        this.addresses = new Map(
            ips.map((ip, index) => [ip, fallbacks[index % fallbacks.length]]),
        );
        this.onResolved(this);
    }
}

function ipsOf(found: LookupAddress[], family: number): string[] {
    const matching = found.filter((each) => each.family === family);
    return [...new Set(matching.map((each) => each.address))].toSorted();
}
