channels:
  - conda-forge
dependencies:
  - python=3.12
  - grpcio=1.78.1
  - grpcio-status=1.78.1
  - grpcio-tools=1.78.1
