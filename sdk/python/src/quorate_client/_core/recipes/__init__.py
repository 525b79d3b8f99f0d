"""Background work for the public classes, and the client's shutdown.

1. `config`: applies the releases of a configuration.
2. `schedule`: stores a schedule, and consumes its ticks.
3. `consumer`: runs the handlers of a queue.
4. `fork`: resets a client in the child of a fork.
5. `context`: builds the lower layers of one client, and closes them.
6. `service`: the base class of background work.
"""
