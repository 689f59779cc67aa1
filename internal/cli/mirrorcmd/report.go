package mirrorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/wal/topics"
)

func printStatus(w io.Writer, ink output.Ink, s mirror.Status) error {
	columns := []output.Column{{Title: "TOPIC", Left: true}, {Title: "STATE", Left: true}, {Title: "PARTITIONS"}, {Title: "NEW RECORDS"}, {Title: "NEW BYTES"}, {Title: "LAG"}}
	const columnsOfPromotion = 3 // it has mostly nothing left to copy, and no lag
	var rows [][]string
	var notes []string
	for _, t := range s.Topics {
		state := strings.ReplaceAll(string(t.State), "_", " ")
		rows = append(rows, []string{t.Name, state, output.Count(t.Partitions), output.Count(t.Records), output.Size(t.Bytes), output.Count(t.Lag)})
		if t.Err != nil {
			notes = append(notes, ink.Red(t.Name+": "+t.Error))
		}
		if len(t.Overrides) > 0 {
			notes = append(notes, t.Name+" has the overrides "+strings.Join(t.Overrides, " "))
		}
	}
	if !slices.ContainsFunc(s.Topics, func(t mirror.TopicStatus) bool { return t.State != mirror.Promoted }) {
		columns = columns[:columnsOfPromotion]
		for i := range rows {
			rows[i] = rows[i][:columnsOfPromotion]
		}
		if records := totalsOf(s).records; records > 0 {
			notes = append(notes, "this run copied "+output.Records(uint64(records)))
		}
	}
	if !s.Groups.Time.IsZero() {
		verb := "copied"
		if s.DryRun {
			verb = "would copy"
		}
		notes = append(notes, verb+" the offsets of "+output.Plural(len(s.Groups.Copied), "group"))
	}
	notes = append(notes, unmovedNotes(ink, s.Groups)...)
	if err := output.Table(w, ink, columns, rows); err != nil {
		return err
	}
	for _, note := range notes {
		if _, err := fmt.Fprintln(w, note); err != nil {
			return err
		}
	}
	return nil
}

// unmovedNotes has a line for each group and topic without the source's offsets.
func unmovedNotes(ink output.Ink, s mirror.GroupStatus) (notes []string) {
	for _, g := range s.Kept {
		note := fmt.Sprintf("group %q runs or has run in wpd, and did not get the source's offsets in %s", g.Group, g.Topic)
		if g.Behind != "" {
			note = ink.Red(note + ": " + g.Behind)
		}
		notes = append(notes, note)
	}
	for _, g := range s.Failed {
		notes = append(notes, ink.Red(fmt.Sprintf("group %q did not get its offsets: %s", g.Group, g.Reason)))
	}
	for _, g := range s.NotMoved {
		notes = append(notes, fmt.Sprintf("group %q is not moved in %s: %s", g.Group, g.Topic, g.Reason))
	}
	if s.Unknown != "" {
		notes = append(notes, ink.Red(s.Unknown))
	}
	return notes
}

// shortfall returns an error if a mirror has ended without something that it was asked for.
func shortfall(s mirror.Status, follow bool) error {
	for _, t := range s.Topics {
		if t.Err == nil {
			continue
		}
		what := "topic " + t.Name + " has stopped"
		if others := totalsOf(s).troubled - 1; others > 0 {
			what = fmt.Sprintf("%s and %s have stopped; the first", t.Name, output.Plural(others, "other topic"))
		}
		return explainPartial(fmt.Errorf("%s: %w", what, t.Err))
	}
	if err := s.Groups.Err(); err != nil && !follow {
		return exit.WithCode(exit.Unknown, exit.Advise(err, tryGroups))
	}
	return nil
}

const (
	tryCopyAgain = "to copy it anew, delete the topic in wpd: first run wpd topic fork to keep the records that only the copy has, " +
		"and afterwards give its overrides again with --config; to keep what it has, run wpd mirror promote --without-source"
	tryGroups = "remove the cause and run the command again, or leave all groups out with --groups=false"
	tryBehind = "stop the group in wpd, and move it with wpd group reset GROUP --topic TOPIC:PARTITION --to OFFSET; " +
		"if it ran there only as a trial, wpd group delete GROUP has it copied again; --accept-groups-behind promotes with the offsets as they are"
	tryTrashed = "wpd trash restore NAME brings the promoted topic back; to copy it anew, run wpd trash purge NAME, and then the mirror again"
	tryLarge   = "once the source has deleted those records, delete the topic in wpd and copy it anew; to keep what it has, run wpd mirror promote --without-source"
	tryUnread  = "let the groups catch up at the source, delete those that are unused, or give the records up with --accept-expired"
	tryResume  = "run the same command again: it goes on where it stopped"
)

// explain adds the exit code and advice to an error of package mirror.
func explain(err error) error {
	with := func(code int, try string) error { return exit.WithCode(code, exit.Advise(err, try)) }
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, mirror.ErrDiverged):
		return with(exit.Conflict, tryCopyAgain)
	case errors.Is(err, mirror.ErrMissed), errors.Is(err, mirror.ErrCopyLost):
		return with(exit.DataLoss, tryCopyAgain)
	case errors.Is(err, mirror.ErrInUse), errors.Is(err, kerr.UnstableOffsetCommit):
		return with(exit.Conflict, "stop the source's producers, let their transactions end, and run the command again")
	case errors.Is(err, mirror.ErrGroupBehind):
		return with(exit.Conflict, tryBehind)
	case errors.Is(err, mirror.ErrTrashed):
		return with(exit.Conflict, tryTrashed)
	case errors.Is(err, mirror.ErrOverride):
		return with(exit.Conflict, "leave that --config out; if only a new topic can have the setting, delete the topic in wpd, and copy it anew")
	case errors.Is(err, fetch.ErrTooLarge):
		return with(exit.Limit, tryLarge)
	case errors.Is(err, mirror.ErrExpiring):
		return with(exit.Conflict, tryUnread+"; to keep the records, restart the mirror with --config retention.ms=-1 --config retention.bytes=-1")
	case errors.Is(err, mirror.ErrExpired):
		return with(exit.Conflict, tryUnread+"; to get the records back, delete the topic in wpd, and copy it anew with a new follower that has no retention in --config")
	case errors.Is(err, mirror.ErrMayExpire):
		return with(exit.Conflict, tryUnread)
	case errors.Is(err, wpd.ErrKey):
		return exit.Advise(err, "check wpd's key store with wpd key status, or copy without encryption: --config wpd.encrypt=false")
	case errors.Is(err, mirror.ErrGroups):
		return exit.Advise(err, tryGroups)
	case source.Refused(err):
		return with(exit.NotAllowed, "check the login in --from-config; docs/kafka/migration.md#permissions lists the permissions that it needs")
	case source.CertificateAdvice(err) != "" && fromSource(err):
		return with(exit.NotAllowed, source.CertificateAdvice(err))
	case fromSource(err):
		return with(exit.Unavailable, "check that the source is running, and that --from and --from-config fit its listener")
	case errs.Has[*fragment.LimitError](err), errors.Is(err, topics.ErrPartitions):
		return exit.WithCode(exit.Limit, err)
	case errors.Is(err, wpd.ErrExists):
		return exit.Advise(err, "delete that topic in wpd, or leave it out with --exclude")
	case errs.Has[*wpd.FencedError](err):
		return exit.Advise(err, "let the other mirror copy it")
	}
	return err
}

func fromSource(err error) bool {
	return errs.Has[*mirror.SourceError](err) || errs.Has[*source.Error](err)
}

// explainPartial is explain for an error after something may have been done.
func explainPartial(err error) error {
	explained := explain(err)
	if errors.Is(err, wpd.ErrKey) { // a refusal, which another run would meet again
		return explained
	}
	if code, _ := exit.Classify(explained); code == exit.Unavailable || code == exit.Unknown {
		return exit.WithCode(exit.Unknown, exit.Advise(err, tryResume))
	}
	return explained
}
