# The etcd database reaches its quota. Operators take 40 minutes to compact, defragment and disarm the alarm.
# Expect: etcd and the API reject writes and serve reads. Controllers lose their leases, so nothing is scheduled or evicted.
# Running pods keep serving. Raft elections still work; rebooting a machine does not help.
meshlab: v1
name: etcd-full
horizon: 90m
leaders: {$etcd: $etcd.first, $vault: $vault.first}
faults:
  - {at: 5m, fill: $etcd, for: 40m}
