# Disk writes stall for 20 seconds on the machine that leads etcd. The machine and its tunnels stay up.
# Expect: with three or more members, etcd elects a new leader after about a second, because the stall blocks its heartbeats.
# A Vault leader on that machine keeps sending heartbeats, so Vault holds no election and completes no write for 20 s.
meshlab: v1
name: stall-disk-of-leader
horizon: 10m
leaders: {$etcd: $etcd.first, $vault: $vault.first}
faults:
  - {at: 1m, stall-disk: $etcd.first, for: 20s}
