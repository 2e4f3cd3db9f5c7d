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
from meshlab.importers.configs.hcl.values import OPERATORS, ErrorValue, first_unknown, walk_values
from meshlab.importers.configs.terraform_source import TerraformSource
from support.needs import find_program, format_skip_reason
from support.opentofu import Tofu

needs_tofu = pytest.mark.skipif(find_program("tofu") is None, reason=format_skip_reason("OpenTofu"))
"""Terraform cannot stand in here: its language differs from OpenTofu's."""
FAILS = "fails"
NOT_KNOWN = "not known"
_TABLE = Path(__file__).parents[2] / "data/terraform-expressions.txt"
ROWS = [
    (expression.replace("\\n", "\n") if expression.startswith("<<") else expression, sign == "=>", value)
    for expression, sign, value in re.findall(r"^([^#].*?)  ([=~]>) (.*)$", _TABLE.read_text(), re.MULTILINE)
]


def _normalize_json(value: str) -> str:
    """Return canonical JSON with all numbers as floats."""
    return (
        value
        if value == FAILS
        else json.dumps(json.loads(value, parse_int=_float, parse_float=_float), sort_keys=True)
    )


def _float(digits: str) -> float:
    return float(digits) + 0.0  # normalizes -0


def evaluate_with_meshlab(expression: str) -> str:
    value = parse(f"x = {expression}", "main.tf").attributes["x"].value({})
    if isinstance(value, ErrorValue):
        return FAILS
    return NOT_KNOWN if first_unknown(walk_values(value)) else _normalize_json(json.dumps(value))


def evaluate_with_tofu(folder: Path, expressions: Sequence[str]) -> list[str]:
    tofu = Tofu(folder)
    each = ",\n".join(f'try(jsonencode({expression}\n), "{FAILS}")' for expression in expressions)
    (folder / "main.tf").write_text(f'output "all" {{\n value = [\n{each}]\n}}\n')
    tofu("apply", "-auto-approve")
    return list(json.loads(tofu("output", "-json", "all")))


def test_expressions_match_recorded_results() -> None:
    wrong = {
        expression: (actual, value)
        for expression, required, value in ROWS
        if (actual := evaluate_with_meshlab(expression)) != _normalize_json(value)
        and (required or actual != NOT_KNOWN)
    }
    assert len(ROWS) > 90 and not wrong


@pytest.mark.vendor
@needs_tofu
def test_recorded_results_match_opentofu(tmp_path: Path) -> None:
    assert evaluate_with_tofu(tmp_path, [expression for expression, _, _ in ROWS]) == [
        value for _, _, value in ROWS
    ]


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


def generate_expression(rng: random.Random, kind: str, depth: int) -> str:
    """Return a random expression, usually of the type given by a signature letter."""

    def inner(kind: str = "*") -> str:
        return generate_expression(rng, kind, depth - 1)

    if kind == "*" or rng.random() < 0.08:
        kind = rng.choice("ttnnbLLCM0")
    if depth > 0 and rng.random() < 0.6:
        name = rng.choice(sorted(set(_FUNCTIONS) - {"nonsensitive"}))
        signature = _FUNCTIONS[name][0]
        signature += signature[-1] * rng.choice((0, 0, 1, 1, 2))
        forms = (
            *[lambda: f"{name}({', '.join(map(inner, signature))})"] * 10,
            lambda: f"({inner(side := rng.choice('nnb*'))} {rng.choice(_SIGNS)} {inner(side)})",
            lambda: f"({inner('b')} {rng.choice(('&&', '||'))} !{inner('b')})",
            lambda: f"({inner('b')} ? {inner(kind)} : {inner(kind)})",
            lambda: f"try({inner(kind)}, {inner(kind)})",
            lambda: f"can({inner()})",
            lambda: f'"a${{{inner("t")}}}"',
            lambda: f"({inner('L')}){rng.choice(('[0]', '[1]', '[*]', '.a'))}",
            lambda: f"[{inner('M')}, {inner('M')}]{rng.choice(('[*].a', '.*.a[0]'))}",
            lambda: f"({inner('M')}).a",
            lambda: f"[for k, v in {inner(rng.choice('LCM'))} : [k, v] if v != {inner('t')}]",
            lambda: f"{{for k, v in {inner(rng.choice('LCM'))} : v => k{rng.choice(('', '...'))}}}",
        )
        return rng.choice(forms)()
    element_kind = rng.choice("ttn*" if depth > -1 else "tn")
    size = rng.randrange(4)
    if kind in "LC":
        wrapper = "toset" if kind == "C" and rng.random() < 0.4 else ""
        elements = ", ".join(inner(element_kind) for _ in range(size))
        return f"{wrapper}([{elements}])"
    if kind == "M":
        return f"{{{', '.join(f'{key} = {inner(element_kind)}' for key in rng.sample('ab1', size))}}}"
    plain = {"t": _TEXTS, "b": ("true", "false"), "0": ("null",)}.get(kind, _NUMBERS)
    return f"({rng.choice(plain)})"


@pytest.mark.vendor
@needs_tofu
def test_random_expressions_match_opentofu(tmp_path: Path) -> None:
    rng = random.Random(0)
    expressions = sorted(
        {generate_expression(rng, "*", rng.choice((1, 1, 2, 3))) for _ in range(12_000)},
        key=lambda e: (len(e), e),
    )
    actual = [
        (expression, evaluate_with_meshlab(expression), _normalize_json(value))
        for expression, value in zip(expressions, evaluate_with_tofu(tmp_path, expressions), strict=True)
    ]
    assert not [row for row in actual if row[2] != FAILS and row[1] not in (NOT_KNOWN, row[2])]
    values = [meshlab_value for _, meshlab_value, tofu_value in actual if tofu_value != FAILS]
    assert values.count(NOT_KNOWN) < 0.1 * len(values), "not to know is always safe, and of no use"
    # OpenTofu also rejects type errors in unused subexpressions, which meshlab does not check.
    errors = [meshlab_value for _, meshlab_value, tofu_value in actual if tofu_value == FAILS]
    assert sum(meshlab_value not in (FAILS, NOT_KNOWN) for meshlab_value in errors) < 0.01 * len(errors)


def _format_resource(name: str, repeated: str, value: str) -> str:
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
    + _format_resource("zone", "for_each = var.zones", "[each.key, index(tolist(var.zones), each.value)]")
    + _format_resource("pool", "for_each = var.pools", "each.value")
    + _format_resource(
        "counted", 'count = "2"', "[count.index, keys(terraform_data.pool), length(module.part)]"
    )
    + _format_resource("off", "lifecycle { enabled = var.size > 5 }", "1")
    + _format_resource("said", "", '[module.part[*].said, try(module.none[0].said, "none")]')
    + _format_resource("overridden", "count = 1", '"first"'),
    "a_override.tf": 'resource "terraform_data" "overridden" { input = "second" }',
    "other.tf": _format_resource("other", "", '"Terraform"'),
    "other.tofu": _format_resource("other", "", '"OpenTofu"'),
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
EXPECTED_INPUTS = {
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


def test_configuration_matches_expected_inputs(folder: Path) -> None:
    resources = TerraformSource().evaluate(folder).resources
    assert {
        resource.address.partition(".")[2]: resource.values["input"] for resource in resources
    } == EXPECTED_INPUTS


@pytest.mark.vendor
@needs_tofu
def test_expected_inputs_match_opentofu(folder: Path) -> None:
    """Terraform knows neither ``.tofu`` nor `enabled`."""
    tofu = Tofu(folder)
    tofu("get")
    tofu("plan", "-out=planned")
    resources = tofu.show_json("planned")["planned_values"]["root_module"]["resources"]
    assert {
        resource["address"].partition(".")[2]: resource["values"]["input"] for resource in resources
    } == EXPECTED_INPUTS


def test_dynamic_blocks_with_iterator_and_unknowns(tmp_path: Path) -> None:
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
    evaluation = TerraformSource().evaluate(tmp_path)
    assert evaluation.resources[0].values["ebs_block_device"] == [
        {"device_name": "sdb"},
        {"device_name": "sdc"},
    ]
    assert list(evaluation.missing["var.root"]) == ["root_block_device of aws_instance.a"]
