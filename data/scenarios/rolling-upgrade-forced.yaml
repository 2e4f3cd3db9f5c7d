# Like rolling-upgrade, but a node whose drain is still blocked after five minutes reboots regardless, as Talos 1.12 and
# earlier do.
# Expect: the upgrade always finishes, and a budget protects its workload for five minutes only. Vault with a Shamir seal
# loses quorum unless an operator unseals each pod in time.
meshlab: v1
name: rolling-upgrade-forced
horizon: 12h
faults:
  - {at: 5m, rolling-upgrade: $node.all, timeout: 5m, on-timeout: reboot}
