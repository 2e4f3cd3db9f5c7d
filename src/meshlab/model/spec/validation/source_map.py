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
            places = getattr(node, "places", {})
            if key not in places:
                break
            position = places[key]
            try:
                node = node[key]
            except KeyError, IndexError, TypeError:
                break
        return position
