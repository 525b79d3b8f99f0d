"""Keeps sessions alive, and counts one as lost before any member can end it.

1. `use`: how a claim or a recipe gets a session.
2. `pool`: the sessions of a client, each from its opening to its deletion.
3. `session`: one session, which consists of the parts below.
4. `stream`: follows the session's events.
5. `ledger`: compares what the members list with what the program uses.
6. `listener`: the callbacks through which events reach the layers above.
7. `renewal`: sends the keepalives.
8. `lease`: whether the session is alive, and the requests that depend on that.
9. `deadline`: when a keepalive is due, and when the session is lost.
"""
