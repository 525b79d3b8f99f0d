"""Sends requests, with retries, failover and authentication.

1. `channel`: calls and event streams, which end when the client closes.
2. `transport`: the attempts of a request, and the endpoint that each one goes to.
3. `rotation`: the endpoints, and the lookup of their names.
4. `pacing`: delays and timeouts that adapt to the members' load.
"""
