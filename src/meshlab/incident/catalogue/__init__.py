"""The fault catalogue: the signatures, consequences and fixes of each known fault.

Start with `interface` for the entry format and `table` for loading and matching.
"""
