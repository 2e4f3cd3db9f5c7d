# Omni is down for two hours.
# Expect: only management is down; a running cluster does not need Omni. With disk encryption through Omni's KMS, a machine
# that reboots during the outage would not come back until it ends.
meshlab: v1
name: omni-down
horizon: 3h
faults:
  - {at: 10m, fail: $orchestrator, for: 2h}
