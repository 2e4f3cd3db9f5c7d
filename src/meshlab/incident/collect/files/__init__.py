"""Copy files, folders and archives into an incident folder as masked UTF-8 text.

Start with `open_evidence`. Its result yields each copy and lists unreadable inputs, with reasons, in `not_read`.
"""

from __future__ import annotations

from meshlab.incident.collect.files.opening import EVIDENCE, Opened, opened
from meshlab.incident.collect.files.source import NotRead, Source

__all__ = ["EVIDENCE", "NotRead", "Opened", "Source", "opened"]
