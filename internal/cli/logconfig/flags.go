package logconfig

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/contract/streams"
)

// Flags are the flags for what can be set per log.
type Flags struct {
	entryBytesMax  cmdline.ByteSize
	dedicated      bool
	Encrypt        bool
	zone           string
	contentType    string
	RetentionAge   cmdline.Duration
	RetentionBytes cmdline.ByteSize
	producerExpiry cmdline.Duration
	durability     DurabilityFlag
	compaction     compactionFlags
}

// AddFlags adds the flags to a command that creates or changes a log or topic.
func AddFlags(cmd *cobra.Command) *Flags {
	f := &Flags{}
	flags := cmd.Flags()
	flags.Var(&f.entryBytesMax, "entry-bytes-max", "maximum size of an entry including its headers, up to 8MiB (0: 1MiB)")
	flags.BoolVar(&f.dedicated, "dedicated", false, "give a busy log its own chain, so that it shares no objects with other logs and never waits for them")
	flags.StringVar(&f.zone, "zone", "", "preferred zone of the log's writer (\"\": any)")
	flags.StringVar(&f.contentType, "content-type", "", "media type under which /v1/stream serves the log, such as application/json")
	flags.Var(&f.RetentionAge, "retention-age", "trim entries older than this, for example 12h, 7d or 2w (0: no limit)")
	flags.Var(&f.RetentionBytes, "retention-bytes", "trim the oldest entries beyond this stored size, for example 10GiB (0: no limit)")
	flags.Var(&f.durability, "durability", "acknowledge appends from the bucket, or sooner from the nodes' journals: bucket or journal")
	flags.Var(&f.producerExpiry, "producer-expiry", "delete a named producer that has neither appended nor been opened for this long, for example 30d; it then cannot resume (0: never)")
	f.compaction.add(cmd)
	if cmd.Name() != "set" { // it is decided at creation
		flags.BoolVar(&f.Encrypt, "encrypt", false, "store the entries encrypted, with a key of their own; the nodes need --key-store")
	}
	_ = cmd.RegisterFlagCompletionFunc("durability", cobra.FixedCompletions([]string{"bucket", "journal"}, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	return f
}

// Given says whether any of the flags was.
func (f *Flags) Given(cmd *cobra.Command) bool {
	return compactionGiven(cmd) ||
		slices.ContainsFunc([]string{"entry-bytes-max", "dedicated", "zone", "content-type", "retention-age", "retention-bytes", "durability", "encrypt", "producer-expiry"}, cmd.Flags().Changed)
}

// Check refuses what no log can have, and warns of a zone that no node can have.
func (f *Flags) Check(cmd *cobra.Command) error {
	if cmd.Flags().Changed("content-type") {
		if f.contentType == "" {
			return exit.Usagef(cmd, "--content-type is empty, and a content type cannot be removed; application/octet-stream stands for any bytes")
		}
		if err := streams.CheckContentType(f.contentType); err != nil {
			return exit.UsageError(cmd, err)
		}
	}
	if f.entryBytesMax > fragment.EntryBytesMax {
		limit := cmdline.ByteSize(fragment.EntryBytesMax)
		return exit.WithCode(exit.Limit, fmt.Errorf("--entry-bytes-max: %s is over the limit of %s", f.entryBytesMax.String(), limit.String()))
	}
	WarnOfZone(cmd, f.zone)
	return nil
}

// WantsJournal reports whether --durability asks for journals.
func (f *Flags) WantsJournal() bool { return f.durability.Durability == wpd.DurabilityJournal }

// Apply changes a configuration by the flags that were given.
func (f *Flags) Apply(cmd *cobra.Command, c *wpd.LogConfig) {
	if cmd.Flags().Changed("entry-bytes-max") {
		c.EntryBytesMax = uint32(f.entryBytesMax)
	}
	if cmd.Flags().Changed("dedicated") {
		c.Dedicated = f.dedicated
	}
	if cmd.Flags().Changed("zone") {
		c.Zone = f.zone
	}
	if cmd.Flags().Changed("content-type") {
		c.ContentType = f.contentType
	}
	if cmd.Flags().Changed("retention-age") {
		c.RetentionAge = time.Duration(f.RetentionAge)
	}
	if cmd.Flags().Changed("retention-bytes") {
		c.RetentionBytes = uint64(f.RetentionBytes)
	}
	if cmd.Flags().Changed("durability") {
		c.Durability = f.durability.Durability
	}
	if cmd.Flags().Changed("producer-expiry") {
		c.ProducerExpiry = time.Duration(f.producerExpiry)
	}
	f.compaction.apply(cmd, &c.Compaction)
	c.Encrypt = c.Encrypt || f.Encrypt
}

// EchoRetention spells out on stderr the limits that the flags have set. 10 is easily meant as gigabytes,
// or 6m as months. undoable says that the trash has kept the log as it was.
func (f *Flags) EchoRetention(cmd *cobra.Command, log string, undoable bool) {
	if f.RetentionAge > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "retention: entries of %s that are older than %s will be trimmed%s\n", log, DurationInWords(time.Duration(f.RetentionAge)), permanently(undoable))
	}
	if f.RetentionBytes > 0 {
		kept := SizeInWords(uint64(f.RetentionBytes))
		if f.RetentionBytes == newestBatchOnly {
			kept = "batch"
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "retention: entries of %s beyond the newest %s will be trimmed%s\n", log, kept, permanently(undoable))
	}
}

// permanently ends a sentence about entries that will go.
func permanently(undoable bool) string {
	if undoable {
		return ""
	}
	return " permanently"
}

// SizeInWords is, for example, "10 bytes" or "2.00 KiB (2,048 bytes)".
func SizeInWords(n uint64) string {
	bytes := int64(min(n, math.MaxInt64))
	switch {
	case bytes == 1:
		return "1 byte"
	case bytes < 1<<10:
		return output.Count(bytes) + " bytes"
	}
	return fmt.Sprintf("%s (%s bytes)", output.Size(bytes), output.Count(bytes))
}

// DurationInWords is, for example, "1 day 12 hours".
func DurationInWords(d time.Duration) string {
	var words []string
	for _, unit := range []struct {
		size time.Duration
		name string
	}{
		{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"},
		{time.Millisecond, "millisecond"}, {time.Microsecond, "microsecond"}, {time.Nanosecond, "nanosecond"},
	} {
		if n := d / unit.size; n > 0 {
			words = append(words, output.Plural(int(n), unit.name))
		}
		d %= unit.size
	}
	return strings.Join(words, " ")
}

// DurabilityFlag is the pflag.Value of --durability.
type DurabilityFlag struct{ wpd.Durability }

func (*DurabilityFlag) Type() string { return "word" }

func (f *DurabilityFlag) Set(name string) (err error) {
	if f.Durability, err = wpd.ParseDurability(cmdline.Word([]string{"bucket", "journal"}, name)); err != nil {
		return errors.New("want bucket or journal")
	}
	return nil
}
