# What it takes to run, generate, check and build the library: micromamba create -p DIR -f environment.yml
channels:
  - conda-forge
dependencies:
  - python=3.12
  - grpcio=1.78.1
  - grpcio-tools=1.78.1
  - protobuf=6.33.5
  - pyjwt=2.15.1
  - cryptography=50.0.1
  - gevent=25.9.1
  - pip
  - python-build=1.4.0
  - hatchling=1.29.0
  - ruff=0.16.9
  - mypy=1.20.0
  - types-protobuf=7.34.1.20260518
