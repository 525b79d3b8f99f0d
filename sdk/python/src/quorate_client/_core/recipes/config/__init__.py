"""Reads the releases of a configuration, applies them, and reports the results.

1. `hedged_read`: gets the first release.
2. `applier`: passes each release to the program.
3. `health`: checks that the program works with it.
4. `report`: tells the members the result.
5. `cache`: keeps the last good release in a file.
6. `binding`: converts a release to the program's model.
7. `node`: finds the items for one field of that model.
8. `release`: the data of a release.
"""
