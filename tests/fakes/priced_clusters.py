"""Small clusters whose capacity and cost can be worked out by hand."""

from datetime import date

import pandas as pd

import meshlab

DAY = date(2027, 1, 1)


def make_lab(replicas=6, workers=3):
    """Return three control-plane nodes and some workers at 40 USD each. A worker fits two of the pods."""
    cluster = meshlab.new_cluster("lab", workers=workers, cores=8, memory="16GiB", monthly_cost=40)
    return cluster.add_workload("shop", replicas=replicas, memory="6GiB")


def make_cloud(workers=3, **fields):
    """Return m6i.xlarge workers in three zones, without applications."""
    cluster = meshlab.reference().remove("solana", "ethereum", "tron", "dc-1")
    for n in range(workers):
        zone = f"us-east-1{'abc'[n % 3]}"
        cluster = cluster.add_machine(f"node-{n}", like="master-1", role="worker", zone=zone, **fields)
    return cluster


def make_busy_reference():
    """Return the reference with a Solana node that needs all of its 384 GiB. It outgrows worker-1 in two years."""
    needs = pd.DataFrame([{"workload": "solana", "quantity": "memory", "minimum": 384, "unit": "GiB"}])
    return meshlab.reference().with_inputs(requirements=needs)
