package logconfig

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logsettings"
	"github.com/wpd-io/wpd/wal/streams"
)

// Flags are the flags for what can be set per log: one for each row of logsettings.All that has a help text.
type Flags struct {
	wpd.LogConfig // as the flags give it

	sizes map[string]*cmdline.ByteSize // by flag; a size may be too large for its field
}

// AddFlags adds the flags to a command that creates or changes a log or topic.
func AddFlags(cmd *cobra.Command) *Flags {
	f := &Flags{sizes: make(map[string]*cmdline.ByteSize)}
	for _, s := range logsettings.All {
		settable := !s.CreateOnly || cmd.Name() != "set"
		if s.Help != "" && settable {
			f.add(cmd.Flags(), s)
		}
	}
	cmdline.CompleteValues(cmd, "durability", "bucket", "journal")
	return f
}

func (f *Flags) add(flags *pflag.FlagSet, s logsettings.Setting) {
	switch p := s.Field(&f.LogConfig).(type) {
	case *bool:
		flags.BoolVar(p, s.Name, false, s.Help)
	case *string:
		flags.StringVar(p, s.Name, "", s.Help)
	case *time.Duration:
		flags.Var((*cmdline.Duration)(p), s.Name, s.Help)
	case *float64:
		flags.Var((*ratioFlag)(p), s.Name, s.Help)
	case *wpd.Durability:
		word := &DurabilityFlag{}
		flags.Var(&convertedFlag{word, func() { *p = word.Durability }}, s.Name, s.Help)
	case *uint32, *uint64:
		size := new(cmdline.ByteSize)
		f.sizes[s.Name] = size
		flags.Var(&convertedFlag{size, func() { s.Value(&f.LogConfig).SetUint(uint64(*size)) }}, s.Name, s.Help)
	default:
		panic(fmt.Sprintf("setting %s has the type %T, for which there is no flag", s.Name, p))
	}
}

// convertedFlag is a flag whose value is stored in a field of another type.
type convertedFlag struct {
	pflag.Value
	store func()
}

func (f *convertedFlag) Set(text string) error {
	if err := f.Value.Set(text); err != nil {
		return err
	}
	f.store()
	return nil
}

// givenSettings returns the settings whose flags were given.
func givenSettings(cmd *cobra.Command) (given logsettings.List) {
	for _, s := range logsettings.All {
		if cmd.Flags().Changed(s.Name) {
			given = append(given, s)
		}
	}
	return given
}

// Given says whether any of the flags was.
func (f *Flags) Given(cmd *cobra.Command) bool { return len(givenSettings(cmd)) > 0 }

// Check refuses what no log can have, and warns of a zone that no node can have.
func (f *Flags) Check(cmd *cobra.Command) error {
	if cmd.Flags().Changed("content-type") {
		if f.ContentType == "" {
			return exit.Usagef(cmd, "--content-type is empty, and a content type cannot be removed; application/octet-stream stands for any bytes")
		}
		if err := streams.CheckContentType(f.ContentType); err != nil {
			return exit.UsageError(cmd, err)
		}
	}
	if size := f.sizes["entry-bytes-max"]; *size > fragment.EntryBytesMax {
		limit := cmdline.ByteSize(fragment.EntryBytesMax)
		return exit.WithCode(exit.Limit, fmt.Errorf("--entry-bytes-max: %s is over the limit of %s", size.String(), limit.String()))
	}
	WarnOfZone(cmd, f.Zone)
	return nil
}

// WantsJournal reports whether --durability asks for journals.
func (f *Flags) WantsJournal() bool { return f.Durability == wpd.DurabilityJournal }

// Apply changes a configuration by the flags that were given.
func (f *Flags) Apply(cmd *cobra.Command, c *wpd.LogConfig) {
	encrypted := c.Encrypt
	givenSettings(cmd).Copy(c, f.LogConfig)
	c.Encrypt = encrypted || f.Encrypt
	// A flag's 0 means the least value. In the configuration it would mean the default.
	if cmd.Flags().Changed("tombstone-age") {
		c.Compaction.TombstoneAge = max(c.Compaction.TombstoneAge, api.TombstoneAgeMin)
	}
	if cmd.Flags().Changed("compact-dirty-ratio") {
		c.Compaction.DirtyRatio = max(c.Compaction.DirtyRatio, api.DirtyRatioMin)
	}
}

// EchoRetention spells out on stderr the limits that the flags have set. 10 is easily meant as gigabytes,
// or 6m as months. final says that the trash is known not to keep the entries.
func (f *Flags) EchoRetention(cmd *cobra.Command, log string, final bool) {
	if f.RetentionAge > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "retention: entries of %s that are older than %s will be trimmed%s\n", log, output.DurationInWords(f.RetentionAge), permanently(final))
	}
	if f.RetentionBytes > 0 {
		kept := SizeInWords(f.RetentionBytes)
		if f.RetentionBytes == newestBatchOnly {
			kept = "batch"
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "retention: entries of %s beyond the newest %s will be trimmed%s\n", log, kept, permanently(final))
	}
}

// permanently ends a sentence about entries that will go.
func permanently(final bool) string {
	if final {
		return " permanently"
	}
	return ""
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

// DurabilityFlag is the pflag.Value of --durability.
type DurabilityFlag struct{ wpd.Durability }

func (*DurabilityFlag) Type() string { return "word" }

func (f *DurabilityFlag) Set(name string) (err error) {
	if f.Durability, err = wpd.ParseDurability(cmdline.Word([]string{"bucket", "journal"}, name)); err != nil {
		return errors.New("want bucket or journal")
	}
	return nil
}
