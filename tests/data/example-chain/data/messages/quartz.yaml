node:
  - [corrupt, critical, '^lattice cracked at (?P<block>\d+)']
