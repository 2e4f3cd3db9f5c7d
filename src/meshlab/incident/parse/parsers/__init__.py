"""Log parsers, one module or package per family of formats.

`interface` defines `LogParser` and `LogRecord`, and `table` lists the parsers.
"""
