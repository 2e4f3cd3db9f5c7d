"""The date, author and meshlab version in the header of a plan."""

from dataclasses import dataclass
from datetime import date

from meshlab.base.version import __version__


@dataclass(frozen=True)
class Signature:
    """The date of a plan and, optionally, its author."""

    day: date
    author: str = ""

    def line(self) -> str:
        """Return the line for the plan's header."""
        author = f" by {self.author}" if self.author else ""
        return f"{self.day.day} {self.day:%B %Y}, prepared{author} with meshlab {__version__}"


def format_unsigned_header() -> str:
    """Return the header line of a plan without a date and author."""
    return f"Prepared with meshlab {__version__}"
