"""The one model of a request to a chain: user, uplink, Service, synced replica and queue.

Read the modules in the order of a request:

1. `origins` says who calls.
2. `endpoints` says which replicas each caller is sent to, and which of them answer. It reads the rules behind `fail`.
   `failover` gives the same over time, from a replicate of the simulator.
3. `routes` divides the requests among those replicas. `avoidance` adds what a proxy or a pool does about a dead one.
4. `attempts` finds the fate of one attempt, given the state of each queue. `queues` has the arithmetic of one queue.
5. `dynamics` follows all queues through time, with the retries and the readiness probes of `steps`.
6. `periods` joins the attempts into whole requests, and `sampling` draws their times.

`model` joins these steps, and all analyses ask it. `tracing` adapts it to `latency`, and `course` to `simulate`.
Requests are counted as shares, so the work does not depend on the request rate.
"""
