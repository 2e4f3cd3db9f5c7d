"""How each kind of number in a capacity plan is calculated, including the assumptions."""

from meshlab.capacity.report.document import Method

INPUT_METHOD = "asked"
METHODS = {
    "chains": Method(
        "Load and cost of a chain",
        "The requests at the peak are routed after each single loss. A chain survives one if under 1 % of them fail, "
        "its fullest replica, port, uplink or proxy stays within `max-load`, by default 80 %, and the p99 within "
        "any `max-latency`. N+1 asks that for every machine, or for what the chain's `survives` says. A chain's "
        "cost is the share of its machines that it requests, plus its volumes. Idle capacity, the control plane and "
        "the network are listed separately.",
    ),
    "availability": Method(
        "Exact availability",
        "Each service's dependencies are compiled into a binary decision diagram and evaluated exactly. A "
        "component's steady-state unavailability is r / (1 + r), where r = failure rate x mean repair time. "
        "Components fail and are repaired independently; a shared zone, site, link or provider is a separate "
        "component. A minimal cut set is a smallest combination of failures that takes a service down; its share is "
        "its probability divided by the service's unavailability. The 90 % interval samples each uncertain rate "
        "within its bounds, once per component class. Elections, restarts and maintenance are excluded; meshlab "
        "simulate covers them.",
    ),
    "failed-requests": Method(
        "Failed requests and promises",
        "A cause fails all requests while it takes a chain down. If the chain stays up, it fails those that reach a "
        "lost replica before the failover, and those that the survivors cannot serve, over the daily cycle. A missed "
        "fork fails the rest of the year, and a network's halts count at their past rate. Without request rates, the "
        "chains count equally. A promise is the highest usual objective that outages and costly single failures miss "
        "in at most one of 20 months. Latency is at the peak rate; the loss is the worst that N+1 covers.",
    ),
    "latency": Method(
        "Request latency",
        "A request is a sequence of hops (network, CPU, disk, quorum). Each Monte Carlo sample draws and sums the "
        "hop delays. The quorum hop simulates batching on the leader and followers. CPU queueing uses the Erlang C "
        "formula with the Allen-Cunneen correction. The slowest hop is the one with the largest mean. Load is "
        "applied to one request type at a time.",
    ),
    "commit": Method(
        "Raft commit latency",
        "The leader writes to disk while replicating. An entry commits once the leader and enough followers for a "
        "quorum have written it. Latency is sampled for each possible leader, without queueing.",
    ),
    "fit": Method(
        "Current capacity",
        "Pods are placed on their stated nodes, or by the rules of kube-scheduler. Their requests are compared with "
        "each node's allocatable resources and pod limit. Software with a known vendor minimum counts with at "
        "least that. An unknown size gives an unknown verdict.",
    ),
    "n-plus-one": Method(
        "N+1 capacity",
        "Each node, host, zone and site is lost in turn, and its pods are rescheduled by kube-scheduler's rules. "
        "Requests and use grow linearly. A node pool's date is the first day on which either no longer fits. "
        "Pinned, already Pending and expendable pods are exceptions. The fix is the cheapest combination of more or "
        "larger workers that the search finds; each option is checked against every loss at the horizon. A disk, "
        "volume, link or quota ends capacity when its forecast reaches its limit. Each order is due one lead time "
        "before it is needed at fast growth. The total sums the monthly bills, and counts new hardware in full. "
        "Savings come from requests that match the use, and from the workers that N+1 then no longer needs.",
    ),
    "forecast": Method(
        "Growth forecast",
        "Each sample draws every workload's size and linear growth rate from triangular distributions and applies "
        "them to all resources. Measured resources use their fitted trend instead. "
        "Time left is (limit - used) / growth; p10, p50 and p90 are its percentiles. The risk "
        "is the fraction of samples in which the resource runs out within the planning horizon.",
    ),
    "recovery": Method(
        "Recovery time of a Raft voter",
        "A voter that loses its disk reboots and receives the database from the leader, limited by the slowest of its "
        "network interface, the link and single-core WireGuard throughput. Intervals are 90 %.",
    ),
    "chain-recovery": Method(
        "Recovery time of a chain node",
        "After an outage, a chain node replays missed blocks (blocks behind / (replay rate - chain rate)) or "
        "restores a snapshot, whichever is faster. Disk loss costs a replacement and a full resync. Intervals are "
        "90 %.",
    ),
    "cost": Method(
        "Monthly cost",
        "Items in the spec are priced from a table; Raft and watch traffic is counted per message. Prices and "
        "volumes are drawn and summed per sample, so the total's 90 % interval is narrower than the sum of the item "
        "intervals. Servers use straight-line depreciation. Staff, taxes and discounts are excluded, as is the Omni "
        "subscription unless the spec sets its price.",
    ),
    "explore": Method(
        "Design search",
        "Each design is evaluated by the methods of this plan, from the same samples, as `meshlab explore` does. The "
        "notes of the search give the reason for its choice.",
    ),
    "compare": Method(
        "Design comparison",
        "Each design is evaluated by the methods of this plan, from the same samples, as `meshlab.compare` does.",
    ),
    "move": Method(
        "Price of a move",
        "Both designs are evaluated by the methods of this plan, from the same samples. Each stage is a cluster, which "
        "is checked against the one before. It lasts for its longest delivery and then for the unattended sync of its "
        "replicas, both at the 90th percentile. The one-off cost is setup fees, purchases, and the old servers' cost "
        "during that sync. The payback divides it by the monthly saving before the depreciation of those purchases.",
    ),
    "margin": Method(
        "Quorum margin",
        "The margin is the number of further voter failures, in any combination, that quorum survives in steady "
        "state. Single points of failure are components whose failure alone loses quorum; their failure rates are "
        "summed.",
    ),
    "review": Method(
        "Design review",
        "Each rule checks the spec against documented vendor behaviour. An error means the design does not work or "
        "loses data; a warning means a foreseeable event will break it; info records a check that passed.",
    ),
    INPUT_METHOD: Method("Input value", "A setting of this plan, or a count taken from the spec."),
}
