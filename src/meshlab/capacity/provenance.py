"""Turn the source references in specs and data tables into readable citations.

A reference can contain source keys, such as ``A.etcd quota``, which name documents in ``data/sources.csv``. It
can also contain quality tags, such as ``[M]`` for a measured value.
"""

import re

from meshlab.model.tables.loading import SourceDocument, load_source_documents

_SOURCE_KEY_PATTERN = re.compile(r"\b[A-Z]\.[a-z0-9]+(?: [a-z0-9_]+)?")
_ESTIMATE_LABEL = "meshlab estimate"
_LABELS_BY_TAG = {
    "S": "documented",
    "D": "derived",
    "R": "unverified",
    "E": _ESTIMATE_LABEL,
    "M": "measured",
    "T": "spec",
}
# Spellings in the reference spec and its copies: old abbreviations, and titles that have a link.
_ALIASES = {
    "facts 5.3: ": "",
    ", saas_outage_duration": "",
    ", az_outage_duration_model": ", outage duration",
    ", tor_repair_time": ", repair time",
    "the Cloud Uptime Archive, EC2 events 2018-2020": "F.aws az_events_2018_2020",
    "Besthub, Why upgrading EBS volumes boosted etcd write performance, 2023": "F.aws gp3_fdatasync_m6i_xlarge",
    "Vishwanath and Nagappan, Characterizing cloud computing hardware reliability, SoCC 2010": "G.dc "
    "server_annual_failure_prob",
    "Gill, Jain and Nagappan, Understanding network failures in data centers, SIGCOMM 2011": "G.dc "
    "tor_switch_annual_failure_prob",
    "OpenBao documentation, integrated storage:": "C.vault performance_multiplier:",
}


def describe(text: str, *, urls: bool = False) -> str:
    """Return a stored source as plain text, optionally with the URL of each document."""
    texts = []
    for segment in split_source(text):
        if isinstance(segment, str):
            texts.append(segment)
        elif urls and segment.url:
            texts.append(segment.title + f" <{segment.url}>")
        else:
            texts.append(segment.title)
    return "".join(texts)


def _spell_out_tags(text: str) -> str:
    # An [E] after the words that it stands for is dropped.
    text = re.sub(rf"({_ESTIMATE_LABEL}[^\[]*) \[E\]", r"\1", text)
    # A leading [M] becomes "measured: ".
    text = re.sub(r"(?:^|(?<=[;\]] ))\[([SDREMT])\] ?", lambda tag: f"{_LABELS_BY_TAG[tag[1]]}: ", text)
    text = text.removesuffix(": ")
    # Any other [M] becomes "(measured)", and [M note] becomes "(measured: note)".
    text = re.sub(r"\[([SDREMT])\]", lambda tag: f"({_LABELS_BY_TAG[tag[1]]})", text)
    return re.sub(r"\[([SDREMT]) ([^\]]*)\]", lambda tag: f"({_LABELS_BY_TAG[tag[1]]}: {tag[2]})", text)


def split_source(text: str) -> tuple[str | SourceDocument, ...]:
    """Split a stored source into text and documents (keys of ``data/sources.csv``); tags become words."""
    for old, new in _ALIASES.items():
        text = text.replace(old, new)
    text = _spell_out_tags(text)
    documents_by_key = load_source_documents()
    position = 0
    segments: list[str | SourceDocument] = []
    for match in _SOURCE_KEY_PATTERN.finditer(text):
        # The word after a key such as ``A.etcd`` may be part of the key, or of the text.
        key = match[0] if match[0] in documents_by_key else match[0].split()[0]
        if key in documents_by_key:
            preceding_text = text[position : match.start()]
            position = match.start() + len(key)
            # An adjacent tag would repeat such a title.
            if documents_by_key[key].title.startswith(_ESTIMATE_LABEL):
                preceding_text = preceding_text.removesuffix(f"{_ESTIMATE_LABEL}: ")
                if text.startswith(trailing_tag := f" ({_ESTIMATE_LABEL})", position):
                    position += len(trailing_tag)
            segments += [preceding_text, documents_by_key[key]]
    return tuple(segment for segment in (*segments, text[position:]) if segment)
