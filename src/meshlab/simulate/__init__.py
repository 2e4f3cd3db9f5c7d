"""What a design does: its failures over time, its latency, its requests and its availability.

`run.run.simulate` predicts the timelines of a `Scenario`. Each of its `layers` feeds the next:

faults → underlay → overlay → quorums → control plane → workloads → objectives

`latency` follows one request, `requests` models a chain's load and queues, and `availability` computes the long run.
`paths` gives the time of each hop. All of them read their inputs from `parameters`.
"""
