# An Auto Scaling group replaces an etcd voter, and an hour later a second one. Nobody removes the dead members.
# Expect: each new instance starts after about five minutes, with an empty disk. The dead member still counts in etcd and
# Vault, so a group of three has no spare vote. The second replacement loses quorum although every machine runs again.
# Members cannot be removed without quorum: an operator must recover etcd and Vault from a snapshot or the last member.
meshlab: v1
name: asg-replaces-master
horizon: 2h
faults:
  - {at: 5m, fail: $asg-voter.1, for: 5m}
  - {at: 5m, lose-disk: $asg-voter.1, for: 365d}
  - {at: 65m, fail: $asg-voter.2, for: 5m}
  - {at: 65m, lose-disk: $asg-voter.2, for: 365d}
