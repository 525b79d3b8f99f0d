package quorate;

/** What a client knows about its connection to the cluster. */
public enum ConnectionState {
  /** A member responds. */
  CONNECTED,
  /** An attempt has failed. Locks are still held. */
  SUSPENDED,
  /** A session was lost, with all that it held. */
  LOST
}
