package exit

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
)

// Advice of the table that names a flag or an action which only some commands have.
const (
	tryUnknown = "check whether it took effect before you run it again"
	tryTimeout = "try again, with a longer --timeout or with none"
	tryLocked  = "stop that process"
	tryUnsafe  = "wpd doctor --bucket URL shows details; use another store"

	tryKeyStatus = "wpd key status checks the key store and the master key"
)

// fitAdvice adapts advice to the command that failed.
func fitAdvice(cmd *cobra.Command, try string) string {
	has := func(flag string) bool { return cmd.Flags().Lookup(flag) != nil }
	switch {
	case try == tryUnknown && has("resume") && cmd.Flags().Changed("producer"):
		try = "run it again with the same --producer and with --resume: nothing is stored twice"
	case try == TryPartition && TopicCommand(cmd) != "":
		try = TopicCommand(cmd) + " for the whole topic, or " + try
	case try == tryTimeout && !cmd.Flags().Changed("timeout"):
		try = "try again"
	case try == tryLocked && has("addr"):
		try += "; if it is a server, give --addr HOST:PORT in place of --bucket and --data-dir"
	case try == tryUnsafe && has(UnsafeFlag[2:]):
		try += ", or accept the loss of data: " + UnsafeFlag
	}
	if flags := targetFlags(cmd, try); len(flags) > 0 {
		try += " (with the same " + strings.Join(flags, " and ") + ")"
	}
	return try
}

var (
	commandInText = regexp.MustCompile(`\bwpd((?: [a-z][a-z-]*)+)`)
	targetFlag    = regexp.MustCompile(`^(addr|bucket|data-dir|tls.*|token.*)$`)
)

// targetFlags lists the flags of cmd that a command named in the advice needs too. Without
// them it would go to the default server, which may be another cluster's. Their values are
// not repeated, because they can hold secrets.
func targetFlags(cmd *cobra.Command, try string) (flags []string) {
	m := commandInText.FindStringSubmatch(try)
	if m == nil || strings.Contains(try, "--help") || strings.Contains(try, m[0]+" --bucket") {
		return nil
	}
	other, _, err := cmd.Root().Find(strings.Fields(m[1]))
	if err != nil || other.Flags().Lookup("addr") == nil {
		return nil
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if targetFlag.MatchString(f.Name) && other.Flags().Lookup(f.Name) != nil && !strings.Contains(try, "--"+f.Name) {
			flags = append(flags, "--"+f.Name)
		}
	})
	return flags
}

// AdviseIncomplete says what to do about logs whose newest entries may be only in journals.
func AdviseIncomplete(cmd *cobra.Command, err error) error {
	try := "wpd status names the chains that wait for their writer or for journals; run the command again once there are none"
	if cmd.Flags().Changed("bucket") {
		try = "if the node keeps its journals outside its data directory, run the command again with --journal-dir DIR; " +
			"if it keeps them in buckets, give the --addr of the node, which you start with wpd serve"
	}
	return Advise(WithCode(Unknown, err), try)
}

// AdviseCycle replaces the advice for a failed cycle of garbage collection if another cycle cannot help.
// It goes by the text, because a node joins the errors of all steps into one ErrUnavailable.
func AdviseCycle(err error) error {
	switch text := err.Error(); {
	case isLostEnd(err):
		return Advise(WithCode(DataLoss, err), tryLostEnd)
	case strings.Contains(text, "data loss: "):
		return Advise(WithCode(DataLoss, err), TryVerify)
	case strings.Contains(text, reserve.ErrQuota.Error()):
		return Advise(err, reserve.QuotaAdvice+"; then run it again")
	case strings.Contains(text, wpd.ErrGCPaused.Error()):
		return Advise(err, "wpd gc resume; then run it again")
	case strings.Contains(text, wpd.ErrErased.Error()):
		return Advise(err, "wpd key status names the log whose key is erased; delete that log")
	case strings.Contains(text, wpd.ErrKey.Error()):
		return Advise(err, tryKeyStatus)
	}
	return err
}
