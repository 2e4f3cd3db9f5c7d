"""The version, in its own module so that any package can import it."""

__version__ = "0.8.0"
