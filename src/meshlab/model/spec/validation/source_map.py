"""Map key paths to line and column positions in a YAML file."""

from typing import Any

KeyPath = tuple[str | int, ...]


class YamlSourceMap:
    """The source positions of a document returned by `parse_yaml`.

    A merged key (``<<: *master``) is located in the mapping that defines it.
    """

    def __init__(self, file: str, root: Any) -> None:
        self.file = file
        self._root = root

    def locate(self, path: KeyPath) -> tuple[int, int]:
        """Return the 1-based line and column of a path, or of its nearest existing ancestor."""
        node = self._root
        position = (1, 1)
        for key in path:
            key_position = _get_key_position(node, key)
            if key_position is None:
                break
            position = key_position
            try:
                node = node[key]
            except KeyError, IndexError, TypeError:
                break
        return position


def _get_key_position(node: Any, key: str | int) -> tuple[int, int] | None:
    return getattr(node, "places", {}).get(key)
