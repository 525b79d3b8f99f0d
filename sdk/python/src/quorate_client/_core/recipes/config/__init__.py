"""Reads configuration releases, applies them, and reports the results.

1. `hedged_read`: Fetches the first release.
2. `applier`: Hands releases to the application.
3. `health`: Checks that the application works with a release.
4. `report`: Reports the result to the cluster.
5. `cache`: Keeps the last good release on disk.
6. `untyped`: Converts a release to a mapping if there's no model.
7. `binding`: Converts a release to the application's model.
8. `annotations`: Inspects the types in the model.
9. `node`: Finds the items for one field of the model.
10. `scalars`: Converts a single value.
11. `release`: Holds a release's data.
"""
