"""The commands that users confuse, and what the help of each says about the others."""

SIMILAR_COMMANDS = (
    {
        "init": "to start a project, with notebooks and scenarios",
        "import": "to write only a spec",
    },
    {
        "capacity": "to learn when resources run out, and what to order",
        "headroom": "to count the replicas that still fit today",
        "rightsize": "to find the requests and nodes that you can cut",
    },
    {
        "fail": "for the state after a failover",
        "simulate": "for the downtime during a failover",
        "availability": "for the downtime in a year",
    },
    {
        "review": "to find the design errors in one spec",
        "check": "to pass or fail a change to a spec, as in a pull request",
        "doctor": "to check the real accounts and machines before a bring-up",
    },
    {
        "calibrate": "to fit the simulator to measurements of your cluster",
        "validate": "to measure the simulator's accuracy against local processes",
    },
    {
        "plan": "to preview the steps",
        "apply": "to let meshlab run the steps",
        "export": "to write files that OpenTofu and a GitOps controller apply instead",
    },
    {
        "status": "to see whether the running cluster is healthy",
        "drift": "to see whether the running cluster matches its spec",
        "diff": "to see what changed between two snapshots",
    },
    {
        "triage": "for a quick diagnosis that keeps no files",
        "incident explain": "to rank the causes of a saved incident and write its report",
        "advise": "for the recovery steps, once you know what is down",
    },
    {
        "observe": "to record a drill, or timings for `calibrate`",
        "incident watch": "to record an outage and see its likely causes as it goes on",
    },
    {
        "snapshot": "to save the cluster's objects, without logs",
        "incident collect": "to save the cluster's logs and state for a post-mortem",
        "backup": "to save meshlab's own secret store",
    },
    {
        "incident collect": "to fetch evidence from the cluster",
        "incident ingest": "to add files that you already have",
    },
    {
        "report": "to write a capacity plan",
        "incident explain": "with `--report` to write a post-mortem",
    },
    {
        "emulate kill": "for a sudden loss of power, or a crash",
        "emulate stop": "to stop an instance through the EC2 API",
        "emulate pause": "to freeze a machine or process, which keeps its memory",
    },
    {
        "emulate lose-disk": "to erase the pods' data but keep the disk",
        "emulate pull-disk": "to remove the disk too",
    },
    {
        "emulate fill": "to fill etcd's database to its quota",
        "emulate fill-disk": "to fill the disk under one etcd member",
    },
    {
        "emulate inject": "to cause a fault of the catalogue",
        "emulate inject-log": "to write only a fault's log lines",
    },
)
"""Each set has the commands that are close, by their full name, with the purpose that tells each from the others."""


def describe_similar(name: str) -> str:
    """Return the sentences that say when to use another command than `name`. Most commands have none."""
    return " ".join(
        f"Use `meshlab {other}` {purpose}."
        for purposes in SIMILAR_COMMANDS
        if name in purposes
        for other, purpose in purposes.items()
        if other != name
    )
