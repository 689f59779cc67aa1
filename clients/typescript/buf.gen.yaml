version: v2
clean: true
inputs:
  - directory: ../../rpc/proto
    paths:
      - ../../rpc/proto/wpd/log/v1/cursor.proto
      - ../../rpc/proto/wpd/log/v1/fence.proto
      - ../../rpc/proto/wpd/log/v1/filter.proto
      - ../../rpc/proto/wpd/log/v1/fork.proto
      - ../../rpc/proto/wpd/log/v1/prefix.proto
      - ../../rpc/proto/wpd/log/v1/retention.proto
      - ../../rpc/proto/wpd/log/v1/subscription.proto
      - ../../rpc/proto/wpd/log/v1/transaction.proto
      - ../../rpc/proto/wpd/log/v1/transfer.proto
plugins:
  - local: node_modules/.bin/protoc-gen-ts_proto
    out: src/generated
    include_imports: true
    strategy: all
    opt:
      - outputServices=generic-definitions
      - forceLong=bigint
      - env=node
      - importSuffix=.js
      - outputJsonMethods=false
      - useExactTypes=false
      - comments=false
      - annotateFilesWithVersion=false
