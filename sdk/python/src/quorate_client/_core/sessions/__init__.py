"""Keeps sessions alive, and treats a session as lost before a member can expire it.

1. `lookout`: Looks for dead processes while the client has no work.
2. `use`: How a claim or recipe obtains a session.
3. `pool`: Manages the client's sessions, from opening to deletion.
4. `scanner`: Closes the sessions of dead processes.
5. `directory`: The sockets that prove that a process has died.
6. `session`: A single session, made up of the parts below.
7. `holder`: Ends a hold by signaling the holder, waiting for it, and releasing.
8. `stream`: Subscribes to the session's events.
9. `ledger`: Reconciles the cluster's listing with what the application is using.
10. `listener`: The callbacks that deliver events to the layers above.
11. `renewal`: Sends keepalives.
12. `lease`: Tracks the session's liveness and sends the requests that depend on it.
13. `deadline`: Decides when a keepalive is due and when the session is lost.
"""
