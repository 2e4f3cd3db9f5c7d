"""What a person names on the command line as a stream of texts, each copied into the incident's folder.

`opened` gives the sources one by one, and beside them, in `not_read`, what could not be read, each with the reason.
"""

from __future__ import annotations

from meshlab.incident.collect.files.opening import EVIDENCE, Opened, opened
from meshlab.incident.collect.files.source import NotRead, Source

__all__ = ["EVIDENCE", "NotRead", "Opened", "Source", "opened"]
