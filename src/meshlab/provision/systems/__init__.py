"""The plan steps, operations and verification checks of each system that meshlab provisions.

Each system has its own package. Start with `interface`, which defines `Operation` and `System`; `table` lists
the systems.
"""
