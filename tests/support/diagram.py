"""Operate the interactive diagram without a browser."""

from __future__ import annotations

from typing import Any


def click(diagram: Any, name: str) -> None:
    """Send the message with which the browser fails or restores a component."""
    diagram._handle_custom_msg({"toggle": name}, [])


def list_targets(diagram: Any) -> list[str]:
    """Return the names of the components and pools that can take keyboard focus."""
    return [name for name, is_primary, *_ in diagram.scene["targets"] if is_primary]


def list_texts(diagram: Any) -> list[str]:
    """Return all text in the drawing."""
    return [element["text"] for element in diagram.scene["elements"] if element["tag"] == "text"]
