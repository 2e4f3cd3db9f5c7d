single-uplink:
  - {sites: {hall: {uplinks: [{name: isp-a}, {name: isp-b}]}}}
peer-traffic-route: "The gateway and its routes are set up outside the spec."
uplink-too-slow:
  - {sites: {hall: {uplinks: {isp-b: {bandwidth: 5Mbps}}}}}
