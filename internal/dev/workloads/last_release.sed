# .ci/workloads applies this to the copy of the package that it builds in the last release. It gives
# that release's names to what has moved since. Empty it after each release.
s,wpd/blobstore/\(cloudmodel\)",wpd/internal/storage/\1",
s,wpd/blobstore/\(storecall\)",wpd/internal/storage/blobcore/\1",
s,wpd/wal/records/recordtest",wpd/internal/entries/records/recordtest",
s,wpd/blobstore/requestbudget",wpd/internal/telemetry/price",
s,requestbudget\.\(Prices\)\?,price.,g
s,^\t"\(.*\)/internal/service/router",&\n\t"\1/internal/contract/logservice",
s,:= \(.*\.Client()\)\.Service()$,:= logservice.Of(\1),
