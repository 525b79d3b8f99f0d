"""The protocol, for threads and asyncio alike. sdk/README.md has its algorithms."""
