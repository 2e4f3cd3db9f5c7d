"""The hint for a misspelled name."""

from collections.abc import Iterable

from meshlab.base.messages.suggestions import suggest_names


def suggest_or(name: str, known: Iterable[str], otherwise: str = "") -> str:
    """Return a question that names the closest known name, or `otherwise` if none is close."""
    suggestions = suggest_names(name, known)
    return f"did you mean {suggestions[0]!r}?" if suggestions else otherwise
