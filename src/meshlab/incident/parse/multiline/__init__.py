"""Program-independent layouts of multi-line records: documents, tables and exports.

`interface` defines the base class, and `table` lists the layouts.
"""
