"""Differential tests of the HCL evaluator: each result must match OpenTofu's or be unknown."""

from __future__ import annotations

import json
import random
import re
from collections.abc import Sequence
from pathlib import Path

import pytest

from meshlab.importers.configs.hcl.functions import _FUNCTIONS
from meshlab.importers.configs.hcl.syntax import parse
from meshlab.importers.configs.hcl.values import OPERATORS, Fails, unknown, within
from meshlab.importers.configs.terraform_source import TerraformSource
from support.needs import lacking, vendor
from support.opentofu import Tofu, needs_tofu

FAILS = "fails"
NOT_KNOWN = "not known"
_TABLE = Path(__file__).parents[2] / "data/terraform-expressions.txt"
ROWS = [
    (expression.replace("\\n", "\n") if expression.startswith("<<") else expression, sign == "=>", value)
    for expression, sign, value in re.findall(r"^([^#].*?)  ([=~]>) (.*)$", _TABLE.read_text(), re.MULTILINE)
]


def _plain(value: str) -> str:
    """Return canonical JSON with all numbers as floats."""
    return (
        value
        if value == FAILS
        else json.dumps(json.loads(value, parse_int=_float, parse_float=_float), sort_keys=True)
    )


def _float(digits: str) -> float:
    return float(digits) + 0.0  # normalizes -0


def ours(written: str) -> str:
    value = parse(f"x = {written}", "main.tf").attributes["x"].value({})
    if isinstance(value, Fails):
        return FAILS
    return NOT_KNOWN if unknown(within(value)) else _plain(json.dumps(value))


def theirs(folder: Path, expressions: Sequence[str]) -> list[str]:
    tofu = Tofu(folder)
    each = ",\n".join(f'try(jsonencode({expression}\n), "{FAILS}")' for expression in expressions)
    (folder / "main.tf").write_text(f'output "all" {{\n value = [\n{each}]\n}}\n')
    tofu("apply", "-auto-approve")
    return list(json.loads(tofu("output", "-json", "all")))


def test_an_expression_comes_to_what_opentofu_said_of_it() -> None:
    wrong = {
        expression: (actual, value)
        for expression, required, value in ROWS
        if (actual := ours(expression)) != _plain(value) and (required or actual != NOT_KNOWN)
    }
    assert len(ROWS) > 90 and not wrong


@pytest.mark.vendor
@needs_tofu
def test_opentofu_says_what_the_table_has(tmp_path: Path) -> None:
    assert theirs(tmp_path, [expression for expression, _, _ in ROWS]) == [value for _, _, value in ROWS]


_NUMBERS = ("0", "1", "2", "3", "8", "10", "-1", "-7", "0.5", "2.5", "0.1", '"2"')
_TEXTS = (
    '""',
    '"a"',
    '"b"',
    '"a,b"',
    '","',
    '"B c-d"',
    '"1"',
    '"true"',
    '"10.0.0.0/16"',
    '"%s-%02d"',
    '"%v"',
    '" a "',
)
_SIGNS = [sign for level in OPERATORS for sign in level]


def drawn(draw: random.Random, kind: str, depth: int) -> str:
    """Return a random expression, usually of the type given by a signature letter."""

    def inner(kind: str = "*") -> str:
        return drawn(draw, kind, depth - 1)

    if kind == "*" or draw.random() < 0.08:
        kind = draw.choice("ttnnbLLCM0")
    if depth > 0 and draw.random() < 0.6:
        name = draw.choice(sorted(set(_FUNCTIONS) - {"nonsensitive"}))
        signature = _FUNCTIONS[name][0]
        signature += signature[-1] * draw.choice((0, 0, 1, 1, 2))
        forms = (
            *[lambda: f"{name}({', '.join(map(inner, signature))})"] * 10,
            lambda: f"({inner(side := draw.choice('nnb*'))} {draw.choice(_SIGNS)} {inner(side)})",
            lambda: f"({inner('b')} {draw.choice(('&&', '||'))} !{inner('b')})",
            lambda: f"({inner('b')} ? {inner(kind)} : {inner(kind)})",
            lambda: f"try({inner(kind)}, {inner(kind)})",
            lambda: f"can({inner()})",
            lambda: f'"a${{{inner("t")}}}"',
            lambda: f"({inner('L')}){draw.choice(('[0]', '[1]', '[*]', '.a'))}",
            lambda: f"[{inner('M')}, {inner('M')}]{draw.choice(('[*].a', '.*.a[0]'))}",
            lambda: f"({inner('M')}).a",
            lambda: f"[for k, v in {inner(draw.choice('LCM'))} : [k, v] if v != {inner('t')}]",
            lambda: f"{{for k, v in {inner(draw.choice('LCM'))} : v => k{draw.choice(('', '...'))}}}",
        )
        return draw.choice(forms)()
    element_kind = draw.choice("ttn*" if depth > -1 else "tn")
    size = draw.randrange(4)
    if kind in "LC":
        wrapper = "toset" if kind == "C" and draw.random() < 0.4 else ""
        elements = ", ".join(inner(element_kind) for _ in range(size))
        return f"{wrapper}([{elements}])"
    if kind == "M":
        return f"{{{', '.join(f'{key} = {inner(element_kind)}' for key in draw.sample('ab1', size))}}}"
    plain = {"t": _TEXTS, "b": ("true", "false"), "0": ("null",)}.get(kind, _NUMBERS)
    return f"({draw.choice(plain)})"


@pytest.mark.vendor
@needs_tofu
def test_no_drawn_expression_comes_to_another_value_than_opentofus(tmp_path: Path) -> None:
    rng = random.Random(0)
    expressions = sorted(
        {drawn(rng, "*", rng.choice((1, 1, 2, 3))) for _ in range(12_000)}, key=lambda e: (len(e), e)
    )
    actual = [
        (expression, ours(expression), _plain(value))
        for expression, value in zip(expressions, theirs(tmp_path, expressions), strict=True)
    ]
    assert not [row for row in actual if row[2] != FAILS and row[1] not in (NOT_KNOWN, row[2])]
    values = [meshlab_value for _, meshlab_value, tofu_value in actual if tofu_value != FAILS]
    assert values.count(NOT_KNOWN) < 0.1 * len(values), "not to know is always safe, and of no use"
    # OpenTofu also rejects type errors in unused subexpressions, which meshlab does not check.
    errors = [meshlab_value for _, meshlab_value, tofu_value in actual if tofu_value == FAILS]
    assert sum(meshlab_value not in (FAILS, NOT_KNOWN) for meshlab_value in errors) < 0.01 * len(errors)


def _made(name: str, repeated: str, value: str) -> str:
    return f'resource "terraform_data" "{name}" {{\n{repeated}\ninput = {value}\n}}\n'


CONFIGURATION = {
    "main.tf": """
variable "zones" { type = set(string) }
variable "size" { default = 1 }
variable "pools" {
  type    = map(object({
    count = optional(number, 2), type = string, disk = optional(object({ size = optional(number, 8) }), {})
  }))
  default = { b = { type = 5, extra = true }, a = { count = "1", type = "x", disk = { size = null } } }
}
module "part" {
  source = "./part"
  count  = var.size
  plain  = null
  sure   = null
}
module "none" {
  source = "./part"
  count  = 0
}
"""
    + _made("zone", "for_each = var.zones", "[each.key, index(tolist(var.zones), each.value)]")
    + _made("pool", "for_each = var.pools", "each.value")
    + _made("counted", 'count = "2"', "[count.index, keys(terraform_data.pool), length(module.part)]")
    + _made("off", "lifecycle { enabled = var.size > 5 }", "1")
    + _made("said", "", '[module.part[*].said, try(module.none[0].said, "none")]')
    + _made("overridden", "count = 1", '"first"'),
    "a_override.tf": 'resource "terraform_data" "overridden" { input = "second" }',
    "other.tf": _made("other", "", '"Terraform"'),
    "other.tofu": _made("other", "", '"OpenTofu"'),
    "terraform.tfvars": 'zones = ["c", "a", "c"]\nsize = 3',
    "z.auto.tfvars.json": '{"size": 2}',
    "part/main.tf": """
variable "plain" { default = "kept" }
variable "sure" {
  default  = "kept"
  nullable = false
}
output "said" { value = [var.plain == null, var.sure] }
""",
}
MADE = {
    'zone["a"]': ["a", 0],
    'zone["c"]': ["c", 1],
    'pool["a"]': {"count": 1, "type": "x", "disk": {"size": 8}},
    'pool["b"]': {"count": 2, "type": "5", "disk": {"size": 8}},
    "counted[0]": [0, ["a", "b"], 2],
    "counted[1]": [1, ["a", "b"], 2],
    "said": [[[True, "kept"], [True, "kept"]], "none"],
    "overridden[0]": "second",
    "other": "OpenTofu",
}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "part").mkdir()
    for name, text in CONFIGURATION.items():
        (tmp_path / name).write_text(text)
    return tmp_path


def test_a_configuration_makes_what_opentofu_made_of_it(folder: Path) -> None:
    resources = TerraformSource().worked_out(folder).found
    assert {resource.address.partition(".")[2]: resource.values["input"] for resource in resources} == MADE


@pytest.mark.vendor
@pytest.mark.skipif(vendor("tofu") is None, reason=lacking("OpenTofu"))
def test_opentofu_makes_that_of_the_configuration(folder: Path) -> None:
    """Terraform knows neither ``.tofu`` nor `enabled`."""
    tofu = Tofu(folder)
    tofu("get")
    tofu("plan", "-out=planned")
    resources = tofu.shown("planned")["planned_values"]["root_module"]["resources"]
    assert {
        resource["address"].partition(".")[2]: resource["values"]["input"] for resource in resources
    } == MADE


def test_dynamic_blocks_go_by_their_iterator_and_unknown_ones_are_missed(tmp_path: Path) -> None:
    (tmp_path / "main.tf").write_text("""
resource "aws_instance" "a" {
  dynamic "ebs_block_device" {
    for_each = toset(["sdc", "sdb"])
    iterator = disk
    content { device_name = disk.key }
  }
  dynamic "root_block_device" {
    for_each = var.root
    content {}
  }
}""")
    evaluation = TerraformSource().worked_out(tmp_path)
    assert evaluation.found[0].values["ebs_block_device"] == [{"device_name": "sdb"}, {"device_name": "sdc"}]
    assert list(evaluation.missing["var.root"]) == ["root_block_device of aws_instance.a"]
