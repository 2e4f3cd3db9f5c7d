"""``kubectl describe`` output is split into one object and its event rows."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.multiline.descriptions import begin_description
from meshlab.incident.parse.multiline.interface import BlockRecord

NODE = """Name:               node-a
Roles:              <none>
Conditions:
  Type    Status   LastHeartbeatTime
  Ready   False    Thu, 05 Mar 2026 07:01:09 +0000
System Info:
  Boot ID:          7
Events:
  Type    Reason     Age   From      Message
  ----    ------     ----  ----      -------
  Normal  NodeReady  9s    kubelet   It is  ready"""


def split_description(text: str) -> list[BlockRecord]:
    first, *rest = text.split("\n")
    block = begin_description(first)
    assert block is not None
    accepted = [line for line in rest if block.try_append(line)]
    block_records = list(block.iter_records())
    assert all(
        0 <= record.first < record.first + record.lines <= len(accepted) + 1 for record in block_records
    )
    return block_records


def test_description_splits_into_object_and_events():
    description, _, event = split_description(NODE)
    assert description.item == {"description": NODE.partition("\nEvents:")[0]}
    assert (event.first, event.cells) == (
        10,
        {
            "type": "Normal",
            "reason": "NodeReady",
            "age": "9s",
            "from": "kubelet",
            "message": "It is  ready",
            "object": "node-a",
            "of": "Node",
        },
    )


@given(
    st.lists(
        st.text(" aA:\t-", max_size=20) | st.sampled_from(["Events:", "  ----  ----", "  a:  b"]), max_size=12
    )
)
def test_malformed_description_does_not_raise(lines):
    split_description("\n".join(["Name:  a", *lines]))
