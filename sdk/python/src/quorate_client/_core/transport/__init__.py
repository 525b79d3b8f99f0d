"""Sends requests, handling retries, failover, and authentication.

1. `channel`: Calls and event streams, which stop when the client closes.
2. `transport`: Makes each attempt at a request, and retries.
3. `failover`: Chooses the endpoint for each attempt.
4. `credentials`: Access tokens and logins.
5. `permits`: A semaphore.
6. `request`: A request and the state of its attempts.
7. `parking`: Keeps a stream's connection open after the client has moved on.
8. `classification`: Whether a response or a stream's line counts as a success.
9. `decision`: What to do after a failed attempt.
10. `rotation`: Endpoints and name resolution.
11. `pacing`: Delays and timeouts that adapt to load.
"""
