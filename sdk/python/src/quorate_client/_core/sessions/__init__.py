"""Keeps sessions alive, and treats a session as lost before a member can expire it.

1. `use`: How a claim or recipe obtains a session.
2. `pool`: Manages the client's sessions, from opening to deletion.
3. `scanner`: Closes the sessions of dead processes.
4. `directory`: The sockets that prove that a process has died.
5. `session`: A single session, made up of the parts below.
6. `holder`: Ends a hold by signaling the holder, waiting for it, and releasing.
7. `stream`: Subscribes to the session's events.
8. `ledger`: Reconciles the cluster's listing with what the application is using.
9. `listener`: The callbacks that deliver events to the layers above.
10. `renewal`: Sends keepalives.
11. `lease`: Tracks the session's liveness and sends the requests that depend on it.
12. `deadline`: Decides when a keepalive is due and when the session is lost.
"""
