omni-needs-sqlite:
  to: omni=1.4
  versions: {omni: v1.3.4}
  concerned: {}
  sound: {versions: {omni: v1.4.0}}
omni-old-storage-flags-gone:
  to: omni=1.6
  versions: {omni: v1.5.11}
  concerned: {}
  sound: {versions: {omni: v1.6.0}}
omni-wants-its-agreement-accepted:
  to: omni=1.7
  versions: {omni: v1.6.6}
  concerned: {}
  sound: {versions: {omni: v1.7.3}}
omni-refuses-join-tokens-of-old-talos:
  to: omni=1.8
  versions: {omni: v1.7.3, kubernetes: v1.28.4}
  concerned: {versions: {talos: v1.5.5}}
  sound: {versions: {talos: v1.6.0}}
omni-wants-newer-talos:
  to: omni=1.11
  versions: {omni: v1.10.4, kubernetes: v1.31.4}
  concerned: {versions: {talos: v1.8.3}}
  sound: {versions: {talos: v1.9.6}}
omni-flags-renamed:
  to: omni=1.14
  versions: {omni: v1.13.0}
  concerned: {}
  sound: {versions: {omni: v1.14.0}}
