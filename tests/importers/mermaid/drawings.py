"""Generate random flowcharts that cover Mermaid's node, arrow and subgraph syntax."""

from __future__ import annotations

from random import Random

IDS, WORDS, SHAPES, LINES, WORDED = (
    line.split()[1:]
    for line in r"""
ids: a b m1 master-1 dc/1 x o v node_7 end1 Büro 7 10x a.b host:2 subgraph1 São r&d k! 1o
words: etcd 4 read-only a/b TCP: É x to Vault wait... 50% → 🌐 it's #1 a_b 2*3 @home &amp; #35; = ~
shapes: [-] (-) ([-]) [[-]] [(-)] ((-)) (((-))) {-} {{-}} [/-/] [\-\] [/-\] [\-/] >-]
lines: --> --- <--> --x x--x o--o --o ----> x--- ==> === <==> o==o -.-> -.- <-.-> -..-> ~~~ ~~~~
worded: -- --> -- --- <-- --> -- --o == ==> == === <== ==> -. .-> -. .- <-. .-> x-- --x
""".strip().splitlines()
)
PLAIN = ("etcd", "4 ms", "Vault HA", "É 1", "a, b: c!", "x → y", "two\n  lines", " apart ")


def generate_flowchart(random: Random) -> str:
    """Return a random flowchart. Mermaid rejects a few because adjacent tokens run together."""
    lines = [f"{random.choice(('flowchart', 'graph'))} {random.choice(('TB', 'LR', 'TD', 'BT', 'RL'))}"]
    depth = 0
    for number in range(random.randint(1, 12)):
        pad = random.choice(("", "  ", "\t", "      "))
        match random.randint(0, 11):
            case 0 | 1 if depth < 3:
                lines.append(f"{pad}subgraph {_title(random, number)}")
                depth += 1
            case 2 if depth:
                lines.append(f"{pad}end")
                depth -= 1
            case 3:
                lines.append(pad + _non_node_statement(random))
            case _:
                lines.append(pad + _chain(random, number) + random.choice(("", ";", "  ")))
    return "\n".join([*lines, *["end"] * depth, ""])


def _title(random: Random, number: int) -> str:
    return f"s{number}" + random.choice(
        (f"[{_quoted_label(random)}]", " [Site one]", "[x]", "", " two words", " ")
    )


def _non_node_statement(random: Random) -> str:
    """Return a comment, direction, class, style or click statement. Styling an unknown id creates a node."""
    name = random.choice(IDS)
    asides = ("%% a --> z", "direction LR", "classDef big fill:#f9f,color:red;", f"class {name} big")
    return random.choice(
        (*asides, f"style {name} fill:#fff", "", f'click {name} "https://example.org/;a" "b"')
    )


def _quoted_label(random: Random) -> str:
    words = " ".join(random.choice(WORDS) for _ in range(random.randint(1, 3)))
    more = random.choice(
        ("", " (x)", " [y]", " | z", "<br/>10.0.0.1", " --> b", "\n  below", " <b>big</b>", "\\nnext")
    )
    return f'"{words}{more}"'


def _node(random: Random, name: str) -> str:
    opening, closing = random.choice(SHAPES).split("-")
    shape = opening + random.choice((random.choice(PLAIN), _quoted_label(random))) + closing
    attributes = random.choice(("@{ shape: rect }", f"@{{ shape: circle, label: {_quoted_label(random)} }}"))
    return name + random.choice(("", "", "", shape, shape, shape + ":::big", ":::big", attributes))


def _nodes(random: Random) -> str:
    return " & ".join(_node(random, name) for name in random.sample(IDS, random.choice((1, 1, 1, 2, 3))))


def _arrow(random: Random, name: str) -> str:
    line = random.choice(LINES)
    at = 2 * random.randrange(len(WORDED) // 2)
    opening, closing = WORDED[at : at + 2]
    words = random.choice(("etcd", "4 ms", "read/write (x)", _quoted_label(random)))
    forms = (f" {line} ", f" {line} ", f"\n{line}\n", f" {line}|{words.split(' (')[0]}| ", f" {name}{line} ")
    return random.choice((*forms, f" {opening} {words} {closing} ", f" {opening}{words}{closing} "))


def _chain(random: Random, number: int) -> str:
    text = _nodes(random)
    for i in range(random.choice((0, 1, 1, 2, 3))):
        # Mermaid does not accept an edge id after `@{…}`.
        name = "" if text.endswith("}") else f"e{number}_{i}@"
        text += _arrow(random, name) + _nodes(random)
    return text
