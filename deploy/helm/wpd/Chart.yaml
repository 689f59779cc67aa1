apiVersion: v2
name: wpd
description: wpd, a write-ahead log service on object storage
type: application
# go generate ./internal/base/release writes both versions.
version: "0.9.0"
appVersion: "0.9.0"
kubeVersion: ">=1.27.0-0"
