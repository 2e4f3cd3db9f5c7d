"""What kubectl describes is one record, and its events are rows that say whose they are."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.multiline.descriptions import begin_description
from meshlab.incident.parse.multiline.interface import Record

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


def records(text: str) -> list[Record]:
    first, *rest = text.split("\n")
    block = begin_description(first)
    assert block is not None
    taken = [line for line in rest if block.take(line)]
    found = list(block.records())
    assert all(0 <= record.first < record.first + record.lines <= len(taken) + 1 for record in found)
    return found


def test_a_description_is_split_into_its_object_and_its_events():
    whole, _, event = records(NODE)
    assert whole.item == {"description": NODE.partition("\nEvents:")[0]}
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
def test_no_description_is_too_spoiled_to_be_read(lines):
    records("\n".join(["Name:  a", *lines]))
