single-uplink:
  - {sites: {hall: {uplinks: [{name: isp-a}, {name: isp-b}]}}}
peer-traffic-route: "The gateway and its routes are set up outside the spec."
