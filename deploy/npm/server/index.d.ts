/**
 * Returns the absolute path of the `quorate` binary.
 *
 * @throws If there's no binary for this platform, or its package isn't installed.
 */
export function binaryPath(): string;
