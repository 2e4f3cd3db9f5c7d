"""The CLI commands. Each parses its options, calls `meshlab.api` or a domain package, and prints the result.

Start with `meshlab.commands.cli`, which registers the commands, and `output`, which has the shared options and printing
helpers. Commands import their dependencies inside the function to keep start-up fast.
"""
