// Package mirrorcmd implements wpd mirror.
package mirrorcmd

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
)

// NewCommand returns wpd mirror.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mirror --from BROKERS --topic PATTERN",
		Short: "Copy topics from Kafka, with their offsets",
		Long: `Copy topics from a Kafka cluster, or from another wpd cluster, with their settings and their
groups' offsets. Each committed record keeps its offset, key, value, headers and timestamp.
Consumers can read a copy at once. Producers are refused until wpd mirror promote.

The command ends when it has what the source had at its start. With --follow it goes on,
until a signal or until every topic is promoted or stopped. It keeps no files: after any
interruption, run it again, and it goes on without a duplicate.

A pattern with * leaves out the brokers' own topics, such as __remote_log_metadata, and
names them. Such a topic is copied if --topic has its whole name, or if wpd has its copy.

A topic stops, and the others go on, if wpd has another topic of that name, or the source's
was truncated or created again (exit code 4), or has dropped records that were not copied
yet (7). A group that has run in wpd keeps its own offsets.`,
		Example: `  wpd mirror --from kafka:9092 --topic orders
  wpd mirror --from-config client.properties --topic 'shop.*' --follow --metrics-listen :7076
  wpd mirror promote --from kafka:9092 --topic orders`,
		Args: cmdline.KnownCommand,
	}
	addRun(cmd)
	cmd.AddCommand(newCheckCommand(), newVerifyCommand(), newPromoteCommand())
	return cmd
}

// sourceFlags say where the source is, and which of its topics are meant.
type sourceFlags struct {
	brokers []string
	config  string
	topics  []string
	exclude []string
}

func addSourceFlags(cmd *cobra.Command) *sourceFlags {
	f := &sourceFlags{}
	cmd.Flags().StringArrayVar(&f.brokers, "from", nil, "the source's `BROKERS`, as HOST:PORT,HOST:PORT; the default is bootstrap.servers of --from-config")
	cmd.Flags().StringVar(&f.config, "from-config", "", "a Java or librdkafka properties `FILE` with the login at the source")
	cmd.Flags().StringArrayVar(&f.topics, "topic", nil, "the topics of this `PATTERN`: a name, PREFIX*, or * for all; may be repeated")
	cmd.Flags().StringArrayVar(&f.exclude, "exclude", nil, "leave out the topics of this `PATTERN`; may be repeated")
	return f
}

// parse returns the options of a client of the source, and the selected topics. It prints the
// warnings about the properties file.
func (f *sourceFlags) parse(cmd *cobra.Command) ([]kgo.Opt, source.Patterns, error) {
	patterns, err := source.ParsePatterns(f.topics, f.exclude...)
	if err != nil {
		return nil, nil, exit.UsageError(cmd, err)
	}
	opts, warnings, err := source.Options(f.brokers, f.config)
	if err != nil {
		return nil, nil, exit.UsageError(cmd, err)
	}
	for _, warning := range warnings {
		output.Warnings(cmd.ErrOrStderr()).Warn(warning)
	}
	return opts, patterns, nil
}
