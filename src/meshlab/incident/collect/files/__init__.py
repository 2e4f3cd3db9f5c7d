"""Copy files, folders and archives into an incident folder as masked UTF-8 text.

Start with `open_evidence`. Its result yields each copy and lists unreadable inputs, with reasons, in `not_read`.
"""

from meshlab.incident.collect.files.opening import EVIDENCE_LIMITS, open_evidence
from meshlab.incident.collect.files.source import EvidenceFile, UnreadFile

__all__ = ["EVIDENCE_LIMITS", "EvidenceFile", "UnreadFile", "open_evidence"]
