"""Keeps sessions alive, and counts one as lost before any member can end it.

1. `use`: how a claim or a recipe gets a session.
2. `pool`: the sessions of a client, each from its opening to its deletion.
3. `session`: one session, which consists of the parts below.
4. `holder`: how each hold ends, with a signal, a wait and a release.
5. `stream`: follows the session's events.
6. `ledger`: compares what the members list with what the program uses.
7. `listener`: the callbacks through which events reach the layers above.
8. `renewal`: sends the keepalives.
9. `lease`: whether the session is alive, and the requests that depend on that.
10. `deadline`: when a keepalive is due, and when the session is lost.
"""
