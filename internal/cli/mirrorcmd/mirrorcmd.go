// Package mirrorcmd implements wpd mirror.
package mirrorcmd

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/mirror/source"
)

// NewCommand returns wpd mirror.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mirror",
		Short: "Copy topics from Kafka, with their offsets",
		Args:  cmdline.KnownCommand,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	return cmd
}

// sourceFlags say where the source is, and which of its topics are meant.
type sourceFlags struct {
	brokers []string
	config  string
	topics  []string
}

func addSourceFlags(cmd *cobra.Command) *sourceFlags {
	f := &sourceFlags{}
	cmd.Flags().StringArrayVar(&f.brokers, "from", nil, "the source's `BROKERS`, as HOST:PORT,HOST:PORT; the default is bootstrap.servers of --from-config")
	cmd.Flags().StringVar(&f.config, "from-config", "", "a Java or librdkafka properties `FILE` with the login at the source")
	cmd.Flags().StringArrayVar(&f.topics, "topic", nil, "the topics of this `PATTERN`: a name, PREFIX*, or * for all; may be repeated")
	return f
}

// parse returns the options of a client of the source, and the selected topics. It prints the
// warnings about the properties file.
func (f *sourceFlags) parse(cmd *cobra.Command) ([]kgo.Opt, source.Patterns, error) {
	patterns, err := source.ParsePatterns(f.topics)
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
