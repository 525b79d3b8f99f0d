"""Runs the background work behind the public classes, and shuts the client down.

1. `config`: Applies configuration releases.
2. `schedule`: Stores a schedule and consumes its ticks.
3. `consumer`: Runs queue handlers.
4. `leader_health`: Ends the term of an unhealthy leader.
5. `health`: Calls a health check and tracks its tolerance for failures.
6. `fork`: Resets the client in a forked child.
7. `context`: Builds and closes a client's lower layers.
8. `service`: The base class for background work.
"""
