package fsm

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// pair is two States that get the same commands. The logs of plain are unpacked before each.
type pair struct {
	*testing.T
	plain, packed *State
}

func (p *pair) apply(c *fsmpb.Command) Result {
	result := mustApply(p, p.plain, c)
	other := mustApply(p, p.packed, c)
	if result.Log != nil {
		require.Equal(p, result.Log.Unpacked(), other.Log.Unpacked())
		require.LessOrEqual(p, len(other.Log.Extents), unpackedExtents)
	}
	for _, l := range slices.Collect(ascend(p.plain.logs)) {
		l = l.Unpacked()
		p.plain.logs.ReplaceOrInsert(l)
		p.plain.names.ReplaceOrInsert(l)
	}
	return result
}

// move ends the last extent of log 1 in one of the possible ways, and begins another.
func (p *pair) move(r *rand.Rand) {
	l, _ := p.plain.Log(1)
	last, attached := l.Last()
	first := max(last.First, l.First) + fragment.LSN(r.IntN(4)*r.IntN(1000))
	blank := false
	switch {
	case !attached:
		first = 1
	case r.IntN(2) == 0:
		p.apply(NewDetach(1, last.Attachment, first))
	default:
		blank = first == last.First && r.IntN(2) == 0
	}
	if attached {
		p.apply(NewBeginSeal(last.Epoch, 0, "n"))
		p.apply(NewSeal(last.Epoch, Seal{At: 1, Index: fragment.IndexRef{Key: "i", Size: 1}}))
	}
	epoch := p.apply(NewGrantChain("n", 1, Grant{Window: 1})).Epoch
	p.apply(NewAttach(1, epoch, first, last.Attachment, blank))
}

func (p *pair) requireSameAnswers() {
	require.NoError(p, p.packed.Check())
	requireCounts(p, p.packed)
	require.Equal(p, snapshotOf(p, p.plain), snapshotOf(p, p.packed))
	require.Equal(p, dump(p.plain), dump(p.packed))
	require.Equal(p, p.plain.Retirable(), p.packed.Retirable())
	plain, _ := p.plain.Log(1)
	packed, _ := p.packed.Log(1)
	for _, x := range plain.Extents {
		for _, lsn := range []fragment.LSN{x.First - 1, x.First} {
			var want Extent
			for _, y := range plain.Extents {
				if y.First <= lsn {
					want = y
				}
			}
			have, ok := packed.ExtentAt(lsn)
			require.Equal(p, want, have)
			require.Equal(p, want != Extent{}, ok)
		}
	}
	for a := range p.plain.HighestAttachment() + 2 {
		has := slices.ContainsFunc(plain.Extents, func(x Extent) bool { return x.Attachment == a })
		require.Equal(p, has, packed.hasAttachment(a), "attachment %d", a)
		require.Equal(p, Union(p.plain.Uses(1, a)), Union(p.packed.Uses(1, a)))
	}
}

// How extents are held must never show in what replicas replicate.
func TestPackedStateEqualsThePlainOne(t *testing.T) {
	for _, level := range []uint64{5, 6} {
		r := seeded(t)
		p := &pair{T: t, plain: New(), packed: New()}
		p.apply(NewInitCluster(fragment.ClusterID{1}, level))
		p.apply(NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 1, Feature: level}))
		p.apply(NewCreateLog("a", LogConfig{EntryBytesMax: 1}, 1))
		for round := range 12 {
			moves := r.IntN(runLength)
			if round == 0 {
				moves = 5 * runLength
			}
			for range moves {
				p.move(r)
			}
			l, _ := p.packed.Log(1)
			require.True(t, round > 0 || len(l.packed) > 2, "the log has only %d runs", len(l.packed))
			extents := l.AllExtents()
			last, _ := l.Last()
			somewhere := func() fragment.LSN {
				x := extents[r.IntN(len(extents))]
				return max(l.First, min(x.First+fragment.LSN(r.IntN(2)), last.First))
			}
			fork := p.apply(NewForkLog(NewCreateLog("fork", LogConfig{EntryBytesMax: 1}, 1).GetCreateLog(), 1, somewhere(), 1)).Log
			before := min(somewhere(), somewhere(), somewhere())
			if round == 10 {
				before = last.First
			}
			p.apply(NewTrim(1, before, before))
			p.requireSameAnswers()
			p.apply(NewDeleteLog(fork.ID))
			if round%3 == 0 {
				var err error
				p.packed, err = Restore(bytes.NewReader(snapshotOf(t, p.packed)), nil)
				require.NoError(t, err)
			}
		}
	}
}

func TestFrozenRunsDoNotChange(t *testing.T) {
	s := aged(t, New(), 6, 1, 2*runLength)
	want := snapshotOf(t, s)
	frozen := s.Freeze()
	l, _ := s.Log(1)
	last, _ := l.Last()
	mustApply(t, s, NewAttach(1, mustApply(t, s, NewGrantChain("n", 1, Grant{Window: 1})).Epoch, last.First+1, last.Attachment, false))
	mustApply(t, s, NewTrim(1, l.AllExtents()[3].First, last.First))
	require.Equal(t, want, snapshotOf(t, thaw(t, frozen)))
}

// In a State, Log.Extents has only the last two. Code that takes them for all would lose or collect entries.
func TestOnlyReviewedFilesUseTheFieldExtents(t *testing.T) {
	reviewed := []string{
		// They need only the last two.
		"cluster/recover_store.go", "internal/maintenance/keycompact/due.go", "wal/retention/retention.go", "internal/service/shardlog/attach.go",
		"wal/attach.go", "wal/fork.go", "wal/reading/committed.go", "wal/reading/prefix_scan.go",
		// They have unpacked logs.
		"internal/maintenance/recovery/adopt/logs.go", "wal/reading/measure.go", "wal/reading/state.go",
		"internal/maintenance/recovery/adopt/collected.go", "internal/maintenance/recovery/adopt/hidden.go", "internal/maintenance/recovery/copies/originals_plan.go",
		"internal/maintenance/recovery/adopt/collected.go", "wal/offline/logs.go", "wal/offline/metadata.go",
		// It only names the field.
		"internal/dev/logfields/logfields.go",
		// The field is that of another type.
		"internal/cli/demo/demo.go", "internal/cli/logcmd/show.go", "internal/frontend/jsonlines/log.go",
		"rpc/convert.go", "wal/reading/measure_extents.go", "wal/offline/fork.go", "wal/offline/history.go", "wal/offline/info.go", "wal/offline/read_copies.go", "wal/offline/verify.go",
		"wal/offline/scan.go", "wal/offline/seek.go", "wal/offline/skim.go", "testcluster/sim/prefix_audit.go",
	}
	use := regexp.MustCompile(`(?m)^[^/\n]*\.Extents([^\w(]|$)`) // a call is not the field
	module := os.DirFS("..")
	err := fs.WalkDir(module, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (path == "fsm" || d.Name() == ".git" || d.Name() == "node_modules"):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go"), strings.HasSuffix(path, "_test.go"), strings.HasSuffix(path, ".pb.go"):
			return nil
		}
		source, err := fs.ReadFile(module, path)
		if bytes.Contains(source, []byte(".Extents")) && use.Match(source) && !slices.Contains(reviewed, path) {
			return fmt.Errorf("%s uses .Extents: call AllExtents, ExtentAt or Last of an fsm.Log, or list the file in this test", path)
		}
		return err
	})
	require.NoError(t, err)
}
