"""Parse the log of quartzd."""

from __future__ import annotations

from meshlab.incident.parse.parsers.classifier import MessageClassifier
from meshlab.incident.parse.parsers.interface import LogParser, LogRecord
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import parse_iso_timestamp

_CLASSIFIER = MessageClassifier("quartz.node")
_LINE_PATTERN = lazy_regex(r"QZ\|(?P<time>[^|]+)\|(?P<text>.+)")


class QuartzParser(LogParser):
    name = "quartz"

    def parse_line(self, text: str) -> LogRecord | None:
        match = _LINE_PATTERN.match(text)
        if match is None:
            return None
        kind, level, fields = _CLASSIFIER.classify(match["text"])
        timestamp = parse_iso_timestamp(match["time"])
        return LogRecord(match["text"], timestamp, level or "info", "quartzd", "", kind, fields)


PARSER = QuartzParser()
