# For conda: the environment, then meshlab itself in it.
#     conda env create -f environment.yml
#     conda run -n meshlab pip install --no-deps --no-build-isolation --editable .
name: meshlab
channels:
  - conda-forge
dependencies:
  - python>=3.14,<3.15
  - pip
  # conda-forge's own etcd is 3.4, and the wheel's 3.5.1: with Go, `meshlab emulate etcd --build` makes a current one.
  - go>=1.27
  # The embedded cluster runs the real control plane, and Vault (BUSL-1.1) for a HashiCorp image. All three are optional.
  - kubernetes-server>=1.34
  - talosctl>=1.12
  - vault>=2.0
  # The tests run kubectl.
  - kubernetes-client>=1.34
  - pip:
      - -r locks/dev.txt
