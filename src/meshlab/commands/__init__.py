"""The CLI commands. Each parses its options, calls `meshlab.api` or a domain package, and prints the result.

Start with `meshlab.commands.cli`, which registers the commands, then `options` and `output`, which they all
share. Commands import their dependencies inside the function to keep start-up fast.
"""
