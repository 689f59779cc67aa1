version: v2
clean: true
inputs:
  - directory: proto
  - directory: ../../../rpc/proto
    paths:
      - ../../../rpc/proto/wpd/log/v1/transfer.proto
plugins:
  - local: node_modules/.bin/protoc-gen-ts_proto
    out: generated
    include_imports: true
    include_wkt: true
    strategy: all
    opt: [outputServices=grpc-js, forceLong=bigint, env=node, importSuffix=.js, outputJsonMethods=false, useExactTypes=false]
