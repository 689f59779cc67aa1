channels:
  - conda-forge
dependencies:
  - python=3.12
  - grpcio=1.78.1
  - protobuf=6.33.5
