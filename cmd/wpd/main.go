// Command wpd is the write-ahead log service and its command line. Package internal/cli
// lists the commands, and the packages below it implement them. The commands have their tests here
// and in internal/cli/e2e.
package main

import (
	"os"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

//go:generate go run . config docs --write ../../docs/reference/configuration.md
//go:generate go run . command-docs ../../docs/reference/commands
//go:generate go run ../../internal/dev/metricdoc ../..

func main() { os.Exit(cmdline.RunProcess(cli.Run)) }
