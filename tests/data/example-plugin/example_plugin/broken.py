"""One broken plug-in of each kind."""

import sys

from meshlab.extend import LogParser, review_rule

DIAGNOSES = "missing.yaml"


def crash(*arguments: object) -> None:
    raise RuntimeError("confidential input")


rule = review_rule("exits", sources=[])(lambda topology: sys.exit(0))


class Importer:
    name = "broken"
    recognises = read = crash


class Parser(LogParser):
    name = "broken"
    parse_line = crash
