package topiccmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// defaultsFlags are the flags of wpd topic defaults.
type defaultsFlags struct {
	age        cmdline.Duration
	bytes      cmdline.ByteSize
	partitions int
	set, reset []string
}

func newTopicDefaultsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "defaults",
		Short: "Show or change the cluster's defaults for new topics",
		Long: `Show the cluster's defaults for new topics, or change them with flags. A change needs the
permission admin on the cluster. Defaults without a flag stay as they are.

A topic gets the defaults when it is created, and keeps them: a change affects no existing
topic. Forked, restored and mirrored topics have the settings of their source, and logs
that are not created as topics get no defaults.`,
		Example: `  wpd topic defaults
  wpd topic defaults --retention-age 7d --partitions 6 --config compression.type=zstd
  wpd topic defaults --delete-config compression.type`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var f defaultsFlags
	cmd.Flags().Var(&f.age, "retention-age", "new topics trim records older than this, for example 12h or 7d (0: remove the default)")
	cmd.Flags().Var(&f.bytes, "retention-bytes", "each partition of a new topic keeps this stored size, for example 10GiB (0: remove the default)")
	cmd.Flags().IntVar(&f.partitions, "partitions", 0, "number of partitions of a new topic, up to 1024 (0: remove the default)")
	cmd.Flags().StringArrayVar(&f.set, "config", nil, "the default of a topic's setting as `KEY=VALUE`; repeat the flag for more")
	cmd.Flags().StringArrayVar(&f.reset, "delete-config", nil, "remove the default of the setting `KEY`; repeat the flag for more")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		changes, err := f.changes(cmd)
		if err != nil {
			return exit.UsageError(cmd, err)
		}
		ctx, a, done, err := connect.Admin(cmd)
		if err != nil {
			return err
		}
		return connect.JoinDone(runDefaults(ctx, cmd, a, changes), done)
	}
	connect.AddFlags(cmd)
	return cmd
}

// changes checks the flags, and returns what they ask for.
func (f *defaultsFlags) changes(cmd *cobra.Command) (changes []*logv1.TopicSetting, _ error) {
	age := time.Duration(f.age)
	if age%time.Millisecond != 0 {
		return nil, fmt.Errorf("--retention-age is %v; want whole milliseconds", age)
	}
	for _, flag := range []struct{ name, setting, value string }{
		{"retention-age", "retention.ms", strconv.FormatInt(age.Milliseconds(), 10)},
		{"retention-bytes", "retention.bytes", strconv.FormatUint(uint64(f.bytes), 10)},
		{"partitions", topics.NumPartitions, strconv.Itoa(f.partitions)},
	} {
		if !cmd.Flags().Changed(flag.name) {
			continue
		}
		change := &logv1.TopicSetting{Name: flag.setting}
		if flag.value != "0" {
			change.Value = &flag.value
		}
		changes = append(changes, change)
	}
	for _, text := range f.set {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, fmt.Errorf("--config is %q; want KEY=VALUE", text)
		}
		changes = append(changes, &logv1.TopicSetting{Name: name, Value: &value})
	}
	for _, name := range f.reset {
		changes = append(changes, &logv1.TopicSetting{Name: name})
	}
	return changes, checkDefaults(cmd, changes)
}

func checkDefaults(cmd *cobra.Command, changes []*logv1.TopicSetting) (err error) {
	checked, given := make(topics.Defaults), make(map[string]bool)
	for _, c := range changes {
		if given[c.GetName()] {
			return fmt.Errorf("two flags change %s; give it once", c.GetName())
		}
		given[c.GetName()] = true
		if c.Value == nil {
			err = checked.Reset(c.GetName())
		} else {
			err = checked.Set(c.GetName(), c.GetValue())
		}
		if err != nil {
			return err
		}
	}
	warnOfSettings(cmd, topics.Values(checked))
	return nil
}

// warnOfSettings says which of the given settings wpd accepts, but does not act on.
func warnOfSettings(cmd *cobra.Command, v topics.Values) {
	if warning := v.Warning(); warning != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
	for _, s := range topics.Settings {
		if _, given := v[s.Name]; given && !s.HasEffect() {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s: %s\n", s.Name, s.Help)
		}
	}
}

func defaultsFrom(all []*logv1.TopicSetting) topics.Defaults {
	d := make(topics.Defaults)
	for _, s := range all {
		d[s.GetName()] = s.GetValue()
	}
	return d
}

func runDefaults(ctx context.Context, cmd *cobra.Command, a *client.Admin, changes []*logv1.TopicSetting) (err error) {
	var all []*logv1.TopicSetting
	if len(changes) == 0 {
		all, err = a.TopicDefaults(ctx)
	} else {
		all, err = a.ChangeTopicDefaults(ctx, changes)
	}
	if err != nil {
		return err
	}
	if len(changes) > 0 && !output.WantsObjects(cmd) {
		fmt.Fprintln(cmd.ErrOrStderr(), "changed the defaults for new topics; existing topics stay as they are")
	}
	d := defaultsFrom(all)
	return output.Result(cmd, map[string]topics.Defaults{"defaults": d}, func(w io.Writer, ink output.Ink) error { return printDefaults(w, ink, d) })
}

func printDefaults(w io.Writer, ink output.Ink, d topics.Defaults) error {
	var config topics.Config
	config.Inherit(d)
	topics.Values{}.StoreOwn(&config)
	fields := logconfig.RetentionFields(wpd.LogInfo{Config: config.LogConfig})
	for _, name := range slices.Sorted(maps.Keys(d)) {
		fields = append(fields, [2]string{"default", name + "=" + d[name]})
	}
	return output.Fields(w, ink, fields)
}

// newPartitions returns the number of partitions for wpd topic create.
func (f *topicFlags) newPartitions(ctx context.Context, cmd *cobra.Command, a *client.Admin) (uint32, error) {
	if cmd.Flags().Changed("partitions") {
		return uint32(f.partitions), nil
	}
	all, err := a.TopicDefaults(ctx)
	return uint32(max(defaultsFrom(all).Partitions(), 1)), err
}

// withClearedFields adds a setting without a value for each flag that leaves its field zero, such as
// --durability bucket. The cluster would take that field for one that was not given, and apply its default.
func (f *topicFlags) withClearedFields(cmd *cobra.Command, settings []*logv1.TopicSetting) []*logv1.TopicSetting {
	var config topics.Config
	f.log.Apply(cmd, &config.LogConfig)
	told := topics.ValuesOf(config)
	for flag, name := range settingOfFlag {
		if _, ok := told[name]; !ok && cmd.Flags().Changed(flag) && topics.BrokerNames[name] != "" {
			settings = append(settings, &logv1.TopicSetting{Name: name})
		}
	}
	return settings
}
