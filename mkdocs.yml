site_name: meshlab
site_dir: build/docs
strict: true
use_directory_urls: false  # links also work from file://
hooks: [scripts/manual.py]
extra_css: [manual.css]

theme:
  name: material
  font: false  # no CDN
  features: [navigation.sections, content.code.copy]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: {permalink: true}

plugins:
  - search

nav:
  - Overview: index.md
  - install.md
  - core.md
  - concepts.md
  - troubleshooting.md
  - Tutorial:
      - 1. Describe your cluster: 01-describe-your-cluster.md
      - 2. Explore its graph: 02-explore-the-graph.md
      - 3. Simulate failures: 03-simulate-failures.md
      - 4. See what your users see: 04-see-what-users-see.md
      - 5. Plan capacity: 05-plan-capacity.md
      - 6. Bring it up: 06-bring-it-up.md
      - 7. Change it while it serves: 07-change-it.md
      - 8. Write the post-mortem: 08-write-the-post-mortem.md
      - 9. Replace a dead worker: 09-a-bad-day.md
      - How accurate is the simulator?: appendix-model-validation.md
  - Describe a cluster:
      - python.md
      - reference/import.md
      - bind.md
      - diagram.md
      - multi-site.md
      - dependencies.md
      - platform.md
  - Choose a design:
      - capacity-planning.md
      - hosting.md
      - requests.md
      - proxy.md
      - latency.md
      - maintenance.md
      - software-faults.md
      - common-causes.md
      - reference/check.md
  - Bring it up:
      - first-bring-up.md
      - bring-up.md
      - gitops.md
      - deploy.md
      - patches.md
      - existing-vpc.md
      - talos-versions.md
  - Operate it:
      - chains.md
      - forks.md
      - facts.md
      - operations.md
      - guards.md
      - reference/backups.md
      - vault.md
      - monitoring.md
      - team.md
  - Write the post-mortem:
      - triage.md
      - changes.md
      - post-mortem.md
      - incident-impact.md
      - masking.md
  - Reference:
      - reference/python.md
      - reference/cli.md
      - reference/spec.md
      - reference/scenario.md
      - reference/target.md
      - reference/snapshot.md
      - reference/json.md
      - reference/models.md
      - reference/capacity.md
      - reference/chains.md
      - reference/network.md
      - reference/provisioning.md
      - reference/auto-unseal.md
      - reference/emulator.md
      - reference/diagnosis.md
      - reference/plugins.md
      - faults.md
  - Trust:
      - conformance-live.md
      - accuracy.md
      - threat-model.md
      - security.md
      - data-sources.md
  - Upgrade:
      - changelog.md
      - compatibility.md
