// Package config defines the settings of a server and loads them from flags,
// the environment and a YAML file.
//
// Each setting is declared once, in settings.go or cluster.go. Its flag,
// variable, key, range check, line in wpd config show and row in
// docs/reference/configuration.md follow from that declaration. After a change, run go
// generate ./cmd/wpd.
package config
