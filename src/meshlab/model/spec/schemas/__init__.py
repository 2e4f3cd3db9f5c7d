"""The keys of a spec and their types, as pydantic models. Start with `cluster`."""
