package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/appendcmd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/exportcmd"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/readcmd"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// NewCommand returns wpd topic.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "topic",
		Aliases: []string{"topics"},
		Short:   "Manage, read, append to, export and fork Kafka topics",
		Long: `Manage, read, append to, export and fork the topics of Kafka clients. Partition 3 of
the topic clicks is the log clicks~3. Every other log is a topic with one partition.
Kafka's names have no slash, so the log shop/orders is the topic shop..orders; these
commands take either form. They refuse a name with two dots that may also mean another log.`,
		Example: `  wpd topic create clicks --partitions 8
  wpd topic show clicks
  wpd topic read clicks -o json`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newTopicCreateCommand(), newTopicListCommand(), newTopicShowCommand(), newTopicSetCommand(), newTopicForkCommand(), newTopicDeleteCommand())
	cmd.AddCommand(newTopicDefaultsCommand())
	cmd.AddCommand(readcmd.NewTopicCommand(), readcmd.NewTopicTailCommand(), appendcmd.NewTopicCommand(), exportcmd.NewTopicCommand())
	return cmd
}

// advised is an error whose advice topicCommand must leave as it is.
type advised struct{ error }

func (e advised) Unwrap() error { return e.error }

// topicCommand is a command about the topic that its first argument names. Any others must be names of topics too.
func topicCommand(cmd *cobra.Command, run func(ctx context.Context, a *client.Admin, name string) error) *cobra.Command {
	return topicCommandVia(cmd, connect.Admin, run)
}

// dialAdmin is connect.Admin, or does more beside it.
type dialAdmin func(*cobra.Command) (ctx context.Context, a *client.Admin, done func() error, err error)

func topicCommandVia(cmd *cobra.Command, dial dialAdmin, run func(ctx context.Context, a *client.Admin, name string) error) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(1), lookup.CompleteTopics
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, name := range args {
			if err := lookup.CheckTopicName(cmd, name); err != nil {
				return err
			}
			if err := fsm.CheckName(lookup.LogName(name)); err != nil {
				return exit.UsageError(cmd, err)
			}
		}
		ctx, a, done, err := dial(cmd)
		if err != nil {
			return err
		}
		for _, name := range args {
			if err := lookup.RefuseAmbiguous(ctx, cmd, a, name); err != nil {
				return connect.JoinDone(err, done)
			}
		}
		switch err = run(ctx, a, lookup.LogName(args[0])); {
		case errors.As(err, new(advised)):
		case errors.Is(err, wpd.ErrUncertain):
			err = exit.Advise(err, "wpd topic show "+args[0]+" shows whether it was done")
		case errors.Is(err, wpd.ErrNotFound):
			err = lookup.AdviseMissing(ctx, a, err, lookup.LogName(args[0]), "wpd topic list shows what is there")
		}
		return connect.JoinDone(err, done)
	}
	connect.AddFlags(cmd)
	return cmd
}

// topicFlags are the flags of wpd topic create and set.
type topicFlags struct {
	log        *logconfig.Flags
	partitions int
	set, reset []string
}

func addTopicFlags(cmd *cobra.Command, help string) *topicFlags {
	f := &topicFlags{log: logconfig.AddFlags(cmd)}
	cmd.Flags().IntVar(&f.partitions, "partitions", 0, help)
	cmd.Flags().StringArrayVar(&f.set, "config", nil, "a Kafka setting as `KEY=VALUE`, such as cleanup.policy=compact; repeat the flag for more")
	return f
}

// settingOfFlag has the flags that a Kafka setting says again.
var settingOfFlag = map[string]string{
	"retention-age": "retention.ms", "retention-bytes": "retention.bytes", "entry-bytes-max": "max.message.bytes",
	"durability": "wpd.durability", "zone": "wpd.zone", "encrypt": "wpd.encrypt",
	"compact": topics.CleanupPolicy, "tombstone-age": "delete.retention.ms", "compact-dirty-ratio": "min.cleanable.dirty.ratio",
	"compact-min-lag": "min.compaction.lag.ms", "compact-max-lag": "max.compaction.lag.ms",
}

// settings checks the flags, and returns the changes of Kafka's settings.
func (f *topicFlags) settings(cmd *cobra.Command) (changes []*logv1.TopicSetting, _ error) {
	if cmd.Flags().Changed("partitions") && (f.partitions < 1 || f.partitions > topics.PartitionsMax) {
		return nil, exit.Usagef(cmd, "--partitions is %d; want 1 to %d", f.partitions, topics.PartitionsMax)
	}
	checked, given := make(topics.Values), make(map[string]string)
	for flag, name := range settingOfFlag {
		if cmd.Flags().Changed(flag) {
			given[name] = "--" + flag
		}
	}
	add := func(flag, name string, value *string, err error) error {
		if err != nil {
			return exit.UsageError(cmd, err)
		} else if other, twice := given[name]; twice {
			return exit.Usagef(cmd, "%s and %s both change %s; give it once", other, flag, name)
		}
		given[name], changes = flag, append(changes, &logv1.TopicSetting{Name: name, Value: value, Inherited: value == nil})
		return nil
	}
	for _, text := range f.set {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, exit.Usagef(cmd, "--config is %q; want KEY=VALUE", text)
		}
		err := checked.Set(name, value)
		if err := add("--config", name, new(checked[name]), err); err != nil {
			return nil, err
		}
	}
	warnOfSettings(cmd, checked)
	logconfig.WarnOfZone(cmd, checked[settingOfFlag["zone"]])
	for _, name := range f.reset {
		if err := add("--delete-config", name, nil, checked.Reset(name)); err != nil {
			return nil, err
		}
	}
	// A compacted topic keeps its limits apart from its logs, where a flag's 0 would not reach them.
	for flag, none := range map[string]bool{"retention-age": f.log.RetentionAge == 0, "retention-bytes": f.log.RetentionBytes == 0} {
		if none && cmd.Flags().Changed(flag) {
			changes = append(changes, &logv1.TopicSetting{Name: settingOfFlag[flag]})
		}
	}
	return changes, f.log.Check(cmd)
}

// config returns a topic's configuration as the flags change it.
func (f *topicFlags) config(cmd *cobra.Command, t *logv1.Topic) *logv1.LogConfig {
	config := rpc.ConfigFrom(t.GetConfig())
	f.log.Apply(cmd, &config)
	return rpc.ConfigTo(config)
}

// hidesLackingJournals reports whether a topic has journals, and no replica but the leader that could be out of sync.
func hidesLackingJournals(t *logv1.Topic) bool {
	return rpc.ConfigFrom(t.GetConfig()).Durability == wpd.DurabilityJournal && logconfig.SettingsOf(t)[topics.ReplicationFactor] == "1"
}

// tellTopic prints a topic that was made or changed, and spells out what that means for its records.
func tellTopic(cmd *cobra.Command, before, t *logv1.Topic, said string) error {
	return tellChangedTopic(cmd, before, t, said, true)
}

// tellChangedTopic is tellTopic for a change of which the trash may have kept the earlier state.
func tellChangedTopic(cmd *cobra.Command, before, t *logv1.Topic, said string, final bool) error {
	was, is := rpc.ConfigFrom(before.GetConfig()), rpc.ConfigFrom(t.GetConfig())
	var limits logconfig.Flags
	if is.RetentionAge != was.RetentionAge {
		limits.RetentionAge = is.RetentionAge
	}
	if is.RetentionBytes != was.RetentionBytes {
		limits.RetentionBytes = is.RetentionBytes
	}
	limits.EchoRetention(cmd, "each partition of "+t.GetKafkaName(), final)
	if before != t {
		logconfig.EchoCompaction(cmd, t.GetKafkaName(), is, final)
	}
	if v := logconfig.SettingsOf(t); strings.Contains(v[topics.CleanupPolicy], topics.Compact) && !maps.Equal(v, logconfig.SettingsOf(before)) {
		fmt.Fprintln(cmd.ErrOrStderr(), "cleanup policy:", logconfig.CleanupText(t.GetName(), v[topics.CleanupPolicy], is))
	}
	if hidesLackingJournals(t) && !hidesLackingJournals(before) {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: with %s=1, Kafka's monitors never see the topic as under-replicated, even if its journals lack a member\n", topics.ReplicationFactor)
	}
	if output.WantsObjects(cmd) {
		return output.Object(cmd, makeTopicJSON(t, nil))
	}
	_, err := fmt.Fprintln(cmd.ErrOrStderr(), said)
	return err
}

// warnOfJournals warns if a topic has just got durability journal in a cluster that is too small for it.
func warnOfJournals(ctx context.Context, cmd *cobra.Command, a *client.Admin, before, t *logv1.Topic) {
	was, is := rpc.ConfigFrom(before.GetConfig()), rpc.ConfigFrom(t.GetConfig())
	if is.Durability == wpd.DurabilityJournal && was.Durability != is.Durability {
		logconfig.WarnOfTooFewNodes(ctx, cmd, a)
	}
}

func topicText(t *logv1.Topic) string {
	return fmt.Sprintf("topic %s with %s", t.GetKafkaName(), output.Plural(int(t.GetPartitions()), "partition"))
}

func newTopicCreateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create TOPIC",
		Short: "Create a topic",
		Long: `Create a topic with all its partitions. The settings apply to each partition. If the name
is taken, the command fails with exit code 4, unless --if-not-exists is given. What the
flags leave open comes from wpd topic defaults. Without a retention limit or --compact,
the topic keeps every record. -o json prints the topic.`,
		Example: `  wpd topic create clicks --partitions 8 --retention-age 7d
  wpd topic create payments --partitions 4 --durability journal
  wpd topic create prices --compact --tombstone-age 7d`,
	}
	flags := addTopicFlags(cmd, "number of partitions, up to 1024 (default: that of wpd topic defaults, or else 1)")
	ifNotExists := cmd.Flags().Bool("if-not-exists", false, "succeed if the topic exists; it is not changed")
	topicCommand(cmd, func(ctx context.Context, a *client.Admin, name string) error {
		settings, err := flags.settings(cmd)
		if err != nil {
			return err
		}
		partitions, err := flags.newPartitions(ctx, cmd, a)
		if err != nil {
			return err
		}
		request := &logv1.CreateTopicRequest{Name: name, Partitions: partitions, Config: flags.config(cmd, nil), Settings: flags.withClearedFields(cmd, settings)}
		t, err := a.CreateTopic(ctx, request)
		switch {
		case errors.Is(err, wpd.ErrExists) && *ifNotExists:
			if t, _, err = a.Topic(ctx, name); err != nil {
				return err
			}
			if encrypt, _ := cmd.Flags().GetBool("encrypt"); encrypt && !t.GetConfig().GetEncrypt() {
				return exit.Advise(fmt.Errorf("topic %s exists, and is not encrypted: %w", t.GetKafkaName(), fs.ErrExist), "choose another name: only a new topic can be encrypted")
			}
			if flags.differ(cmd, t, settings) {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: topic %s is not as the flags ask for; wpd topic set changes it\n", t.GetKafkaName())
			}
			return tellTopic(cmd, t, t, topicText(t)+" exists")
		case errors.Is(err, wpd.ErrExists):
			return exit.Advise(err, "choose another name, or add --if-not-exists to use that topic as it is")
		case err != nil:
			return err
		}
		warnOfJournals(ctx, cmd, a, nil, t)
		return tellTopic(cmd, nil, t, "created "+topicText(t))
	})
	cmd.ValidArgsFunction = cobra.NoFileCompletions // a name that is there would be wrong
	return cmd
}

// differ reports whether the flags ask for something that a topic does not have.
func (f *topicFlags) differ(cmd *cobra.Command, t *logv1.Topic, settings []*logv1.TopicSetting) bool {
	have, want := wpd.LogInfo{Config: rpc.ConfigFrom(t.GetConfig())}, wpd.LogInfo{Config: rpc.ConfigFrom(f.config(cmd, t))}
	have.Config.EntryBytesMax, want.Config.EntryBytesMax = logconfig.EntryBytesMax(have), logconfig.EntryBytesMax(want)
	all := allSettingsOf(t)
	return have.Config != want.Config || cmd.Flags().Changed("partitions") && f.partitions != int(t.GetPartitions()) ||
		slices.ContainsFunc(settings, func(s *logv1.TopicSetting) bool { return s.Value != nil && s.GetValue() != all[s.GetName()] })
}

func newTopicSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set TOPIC",
		Short: "Change a topic's settings, or add partitions",
		Long: `Change the settings of all partitions of a topic, or add partitions. Settings without a
flag stay as they are. A topic cannot lose partitions. After it has gained some, producers
send a key to another partition than before. -o json prints the changed topic.

If a new or lower limit, compaction, or a lower minimum lag or tombstone age releases records,
the command says how many, and which groups and cursors have not read them. A terminal asks
first; a script goes on. While the trash is on, it keeps the topic as it was:
wpd trash restore TOPIC --as NEW.`,
		Example: `  wpd topic set clicks --partitions 12
  wpd topic set clicks --retention-age 30d --config message.timestamp.type=LogAppendTime
  wpd topic set clicks --config retention.ms=3600000 --dry-run
  wpd topic set offsets --delete-config cleanup.policy`,
	}
	flags := addTopicFlags(cmd, "raise the number of partitions to this, up to 1024")
	cmd.Flags().StringArrayVar(&flags.reset, "delete-config", nil, "return the Kafka setting `KEY` to the default that the topic was created with; repeat the flag for more")
	warn.AddFlags(cmd)
	return topicCommand(cmd, func(ctx context.Context, a *client.Admin, name string) error {
		settings, err := flags.settings(cmd)
		configures := len(settings) > 0 || flags.log.Given(cmd)
		if err != nil {
			return err
		} else if !configures && flags.partitions == 0 {
			return exit.Usagef(cmd, "nothing to set; want --partitions, --config, --delete-config or a flag of wpd log set")
		}
		before, _, err := a.Topic(ctx, name)
		if err != nil {
			return err
		}
		t, partitions := before, uint32(flags.partitions)
		if partitions != 0 && partitions < t.GetPartitions() {
			return exit.Usagef(cmd, "--partitions is %d, but %s cannot lose any", partitions, topicText(t))
		}
		request := &logv1.ConfigureTopicRequest{Name: name, Id: t.GetId(), ConfigVersion: t.GetConfigVersion(), Config: flags.config(cmd, t), Settings: settings}
		preview, what := previewSettings(ctx, cmd, a, t, request)
		if warn.DryRun(cmd) {
			if err := cmp.Or(preview.Err(), checkGrowth(ctx, cmd, a, t, partitions)); err != nil {
				return err
			}
			return preview.Print(what)
		}
		if configures {
			if err := preview.ConfirmSettings(ctx, what); err != nil {
				return err
			}
			if t, err = a.ConfigureTopic(ctx, request); err != nil {
				return err
			}
			warnOfJournals(ctx, cmd, a, before, t)
			defer preview.SayUndo()
		}
		if partitions > t.GetPartitions() {
			grown, err := a.GrowTopic(ctx, name, partitions)
			if err != nil && configures {
				return errors.Join(exit.WithCode(exit.Unknown, fmt.Errorf("the settings were changed, but adding partitions failed: %w", err)), tellChangedTopic(cmd, before, t, "changed "+topicText(t), preview.Final()))
			} else if err != nil {
				return err
			}
			t = grown
		}
		return tellChangedTopic(cmd, before, t, "changed "+topicText(t), preview.Final())
	})
}

func newTopicDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete TOPIC",
		Aliases: []string{"rm"},
		Short:   "Delete a topic and all its records",
		Long: `Delete all partitions of a topic, with their records. The command says what goes and who
has not read it, and asks you to type the topic's name again. Without a terminal it requires
--yes. A topic can't be deleted while one of its partitions has a hold.

While the trash is on, it keeps the topic: wpd trash restore TOPIC. Otherwise the deletion
is permanent. --erase also destroys the key of an encrypted topic, as in wpd log delete.
That cannot be undone.`,
		Example: `  wpd topic delete clicks
  wpd topic delete clicks --dry-run
  wpd topic delete clicks --yes`,
	}
	erase := cmd.Flags().Bool("erase", false, "destroy the key of an encrypted topic too")
	topicCommand(cmd, func(ctx context.Context, a *client.Admin, name string) error {
		t, partitions, err := a.Topic(ctx, name)
		if err != nil {
			return err
		}
		for _, p := range partitions {
			if h := p.GetLowestHold(); h != nil {
				return &wpd.HeldError{Log: p.GetLog(), Hold: rpc.HoldFrom(h)}
			}
		}
		request := &logv1.DeleteTopicRequest{Name: name, Id: t.GetId(), Erase: *erase}
		preview := warn.Ask(ctx, cmd, a, targetOf(t), &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteTopic{DeleteTopic: request}})
		what := "this removes " + topicText(t) + " and " + preview.Amount("all its records")
		remove, key := a.DeleteTopic, ""
		if *erase {
			remove = a.EraseTopic
			what += preview.Unerased().Effect("them")
			key = ", and destroyed its key" + preview.Unerased().Remainder()
		}
		if warn.DryRun(cmd) {
			return preview.Print(what)
		}
		if err := preview.Confirm(ctx, what, cmd.Flags().Arg(0)); err != nil {
			return err
		}
		if err := remove(ctx, name, t.GetId()); err != nil {
			return err
		}
		defer preview.SayUndo()
		if output.WantsObjects(cmd) {
			return output.Object(cmd, struct {
				TopicJSON
				warn.Unerased
			}{makeTopicJSON(t, nil), preview.Unerased()})
		}
		return tellTopic(cmd, t, t, "removed "+topicText(t)+key)
	})
	warn.AddFlags(cmd)
	return cmd
}
