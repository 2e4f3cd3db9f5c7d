"""The HOCON parser. The expected values are those of Typesafe Config 1.3.2, which java-tron uses."""

from __future__ import annotations

import pytest

from meshlab.base.parsing.hocon import get_setting, parse_hocon
from meshlab.model import InputError

VALID = [
    ("", {}),
    ('{"a": {"b": 1}}', {"a": {"b": "1"}}),
    ("\ufeffa = 1\r\nb : x y \r\n", {"a": "1", "b": "x y"}),
    ("a.b = 1\na { c = 2 }\na.b = 3", {"a": {"b": "3", "c": "2"}}),
    ("a.b = 1\na = null\na.c = 2", {"a": {"c": "2"}}),
    ('"a.b" = null, c = "null"', {"a.b": None, "c": "null"}),
    ("a = [1]\na = [\n  2, # two\n  3\n  { b: 4 },\n]", {"a": ["2", "3", {"b": "4"}]}),
    ('a = "http://x#y" // c\nb = /data/x// c', {"a": "http://x#y", "b": "/data/x"}),
    ('a = """x\n"y""""\nb = "\\u0041"', {"a": 'x\n"y"', "b": "A"}),
    ("a\n{\n b =\n 1\n}", {"a": {"b": "1"}}),
]


@pytest.mark.parametrize(("text", "settings"), VALID)
def test_settings_are_read(text, settings):
    assert parse_hocon(text, "node.conf") == settings


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("a {\n b = 1\n", 3),
        ("a = 1\n}", 2),
        ("{ a = 1 }\nb = 2", 2),
        ("a = 1\nb = [10.0.0.1:18888]", 2),
        ('a = "hunter2\nb = 1', 1),
        ("a = [1,,2]", 1),
        ("a..b = 1", 1),
        ("hunter2", 1),
        ("a =", 1),
        ("\nb = ${hunter2}", 2),
        ("b += 1", 1),
        ('\n\ninclude "other.conf"', 3),
        ("a = 1".encode("utf-16").decode(errors="replace"), 1),
        ("a = " + "[" * 5000, 1),
        ("a." * 5000 + "a = 1", 1),
    ],
    ids=lambda value: repr(value)[:20],
)
def test_an_error_has_the_line_and_no_value(text, line):
    with pytest.raises(InputError) as error:
        parse_hocon(text, "node.conf")
    [problem] = error.value.problems
    assert (problem.file, problem.line) == ("node.conf", line) and "hunter2" not in str(problem)


def test_a_path_through_a_scalar_has_no_value():
    assert [get_setting({"a": {"b": "1"}}, path) for path in ("a.b", "a.b.c", "c")] == ["1", None, None]
