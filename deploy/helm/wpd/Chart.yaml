apiVersion: v2
name: wpd
description: A cluster of wpd, a write-ahead log service on object storage
type: application
version: 0.1.0
kubeVersion: ">=1.27.0-0"
