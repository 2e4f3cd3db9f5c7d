machine-overcommitted:
  error: {workloads: {solana: {role: solana, machines: [worker-1], memory: 64GiB}}} # the whole memory of the machine
  sound: {workloads: {solana: {role: solana, machines: [worker-1], memory: 60GiB}}}
hardly-ever-up:
  warning: {machines: {worker-1: {fails: 1/y, repair: 3y}}}
  sound: {machines: {worker-1: {fails: 1/y, repair: 3h}}}
below-talos-minimum:
  error: {machines: {master-1: {memory: 1GiB}}}
  sound: {machines: {master-1: {memory: 4GB}}}
solana-sysctls:
  error:
    workloads: &validator {solana: {role: solana, machines: [worker-1]}}
    machines: {worker-1: {sysctls: [vm.max_map_count=262144]}}
  sound:
    workloads: *validator
    machines: {worker-1: {sysctls: [vm.max_map_count=1000000, net.core.rmem_max=134217728, net.core.wmem_max=134217728]}}
time-server-alone:
  warning: {networks: {time-servers: [ntp.small.example]}}
  sound: {networks: {time-servers: [0.pool.ntp.org, 1.pool.ntp.org, 2.pool.ntp.org, 3.pool.ntp.org]}}
instance-smaller-than-stated:
  warning: {machines: {master-1: {instance-type: m6i.xlarge, cores: 8, memory: 32GiB}}}
  sound: {machines: {master-1: {instance-type: m6i.2xlarge}}}
ec2-outside-aws:
  warning: {machines: {worker-1: {instance-type: m6i.4xlarge}}}
  sound: {machines: {master-1: {instance-type: m6i.xlarge}}}
