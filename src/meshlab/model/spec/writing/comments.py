"""Find the comments of a spec, and tell those that `meshlab init` wrote from the user's."""

import re
from functools import cache
from typing import NamedTuple

import yaml

from meshlab.model.data_files import data_file

_COMMENT_PATTERN = re.compile(r"#.*")
_OTHER_GENERATED_COMMENTS = (
    # What `init` adds to `hardened`.
    "# an example",
    "# an example: your peak, for all replicas together",
    "# an example: measure what one replica can serve",
    "# an example: one release behind, for notebook 07 to upgrade",
    # What the examples of earlier releases had. Add a line here when you reword it in an example.
    "# Before a bring-up, replace the Omni endpoint, the Agave image, the addresses and the disks with your own.",
    "# a restarted pod unseals itself; outside EC2, or for --only workloads, use shamir",
    "# where kubectl and talosctl connect from",
    "# an open release: none is known to have the fork of 2027-01-26",
    "# The tag VERSION leaves a release open: none is known to have the network's next fork (docs/forks.md).",
)


class Comment(NamedTuple):
    """A comment from its ``#`` to the end of its line, and the index of that ``#`` in the spec."""

    start: int
    text: str

    @property
    def is_generated(self) -> bool:
        """Whether `init` wrote it. A line in which the user has changed anything is the user's."""
        return self.text.rstrip() in _read_generated_comments()


def find_comments(text: str) -> list[Comment]:
    """Return the comments of a YAML text that has line feeds and no byte order mark."""
    characters = list(text)
    for token in yaml.scan(text, Loader=yaml.CSafeLoader):
        if isinstance(token, yaml.ScalarToken):  # a `#` inside a value starts no comment
            start, end = token.start_mark.index, token.end_mark.index
            if token.style in ("|", ">"):  # the line of the indicator can have a comment
                start = text.index("\n", start)
            characters[start:end] = text[start:end].replace("#", "x")
    matches = _COMMENT_PATTERN.finditer("".join(characters))
    return [Comment(match.start(), match[0]) for match in matches]


def list_user_comments(text: str) -> list[str]:
    """Return the comments that `init` did not write, without the empty ones."""
    comments = (comment for comment in find_comments(text) if not comment.is_generated)
    return [comment.text for comment in comments if comment.text != "#"]


def read_examples() -> list[str]:
    """Return the text of each bundled spec."""
    names = ("reference", "starter", "hardened")
    return [data_file(f"{name}.yaml").read_text(encoding="utf-8") for name in names]


@cache
def _read_generated_comments() -> frozenset[str]:
    comments = {comment.text for example in read_examples() for comment in find_comments(example)}
    comments.discard("#")  # anybody may separate paragraphs with it
    return frozenset(comments.union(_OTHER_GENERATED_COMMENTS))
