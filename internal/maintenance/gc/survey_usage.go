package gc

import (
	"context"
	"hash/maphash"
	"math"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/wal/api"
)

// logAccount is what one log takes.
type logAccount struct {
	api.Space
	cleaned uint64 // the part of LiveBytes that is in a base or a snapshot
	last    uint64 // the number of the last object that was counted for it
	// fragments and packed measure its appends within the window: its shares of fragments,
	// and its entries in packs, whose fragments are no longer known.
	fragments, packed float64
}

// unlisted has one account for all logs that a report leaves out. No log has that id.
const unlisted fragment.LogID = 0

// RequestsLeftOut begins the item of api.Usage.Skipped for a node that has not told its requests. Its name follows.
const RequestsLeftOut = "the requests of node "

// SurveyUsage accounts for the bucket: in total, and for the logs whose names start with prefix.
// requests is what the nodes have counted. Its creates are attributed to logs by their appends
// within the window that ends now. What only the trash keeps counts for its items, and is reclaimable.
func SurveyUsage(ctx context.Context, src SurveySource, prefix string, requests api.RequestRates, window time.Duration) (u api.Usage, err error) {
	since := fragment.Micros(time.Now().Add(-window).UnixMicro())
	accounts := make(map[fragment.LogID]*logAccount)
	trashed := make(map[fragment.LogID]uint64) // bytes by item
	src.trashApart = true
	var visited uint64
	listed := make(listedSizes)
	for _, err := range src.Store.List(storecall.WithSizes(ctx, listed.add), "", "") {
		if err != nil {
			return api.Usage{}, err
		}
		u.Objects++
	}
	u.Skipped, err = walkSurvey(ctx, src, listed, func(o surveyedObject) error {
		visited++
		goes := o.Fate != compaction.Kept && (o.Live > 0 || o.rewritten == 0) // not a checkpoint that is only renewed
		addSpace(&u.Space, o.size, o.Live, goes)
		if goes {
			u.ReclaimableObjects++
		}
		for _, s := range o.Slices {
			// The header and the directory are shared out in proportion to the slices.
			share := o.size * uint64(s.Row.Length) / max(o.Bytes, 1)
			own := s.Row.Count
			for _, t := range s.Trashed {
				trashed[t.Item] += share * t.Entries / s.Row.Count
				own -= t.Entries
			}
			if own == 0 {
				continue
			}
			var cleaned uint64
			if user := src.State.BaseUser(s.Log); user != nil {
				s.Log, cleaned = user.ID, s.Live
			}
			if log, ok := snapshotLog(src.State, s.Log); ok {
				s.Log, cleaned = log, s.Live
			}
			if l, ok := src.State.Log(s.Log); !ok || !strings.HasPrefix(l.Name, prefix) {
				s.Log = unlisted
			}
			a := accounts[s.Log]
			if a == nil {
				a = &logAccount{}
				accounts[s.Log] = a
			}
			addSpace(&a.Space, max(share*own/s.Row.Count, s.Live), s.Live, goes)
			a.cleaned += cleaned
			if a.last != visited {
				a.last, a.Objects = visited, a.Objects+1
			}
			a.appended(s.Row, len(o.Slices), since)
		}
		return nil
	})
	if err != nil {
		return api.Usage{}, err
	}

	var fragments, packed float64
	for _, a := range accounts {
		fragments, packed = fragments+a.fragments, packed+a.packed
	}
	// The bucket also shows the fragments of nodes that have restarted or do not answer.
	seen := fragments / window.Hours()
	u.Requests = requests
	u.Requests.Create = max(requests.Create, seen)
	for l := range src.State.Logs(prefix) {
		if _, isData := fsm.SnapshotOwner(l.Name); isData || fsm.IsBase(l.Name) {
			continue
		}
		x := api.LogUsage{Name: l.Name, ID: l.ID, Compacted: l.Config.Compaction.Enabled}
		if a := accounts[l.ID]; a != nil {
			x.Space, x.CreatesPerHour = a.Space, a.fragments/window.Hours()
			if x.Compacted {
				x.UncleanedBytes = a.LiveBytes - a.cleaned
			}
			if a.packed > 0 {
				x.CreatesPerHour += (u.Requests.Create - seen) * a.packed / packed
			}
		}
		u.Logs = append(u.Logs, x)
	}
	for item := range src.State.Trash() {
		u.TrashBytes += trashed[item.ID]
		if strings.HasPrefix(item.Name(), prefix) {
			u.Trash = append(u.Trash, api.TrashUsage{ID: uint64(item.ID), Name: item.Name(), Bytes: trashed[item.ID]})
		}
	}
	return u, nil
}

// snapshotLog returns the log that the data log of a snapshot is counted for: the oldest that has the snapshot,
// or the one that it is being saved for.
func snapshotLog(s *fsm.State, data fragment.LogID) (fragment.LogID, bool) {
	if user := s.SnapshotUser(data); user != nil {
		return user.ID, true
	}
	if l, ok := s.Log(data); ok {
		return fsm.SnapshotOwner(l.Name)
	}
	return 0, false
}

// addSpace counts an object, or a share of one. live is at most bytes.
func addSpace(s *api.Space, bytes, live uint64, goes bool) {
	s.Bytes += bytes
	s.LiveBytes += live
	if goes {
		s.ReclaimableBytes += bytes - live
	}
}

// appended counts a row if it was appended within the window. Its object has so many slices.
func (a *logAccount) appended(row fragment.Row, slices int, since fragment.Micros) {
	switch {
	case row.TimeMax < since:
	case row.Job.IsZero():
		a.fragments += 1 / float64(slices)
	case row.TimeMin >= since:
		a.packed += float64(row.Count)
	default:
		a.packed += float64(row.Count) * float64(row.TimeMax-since) / float64(row.TimeMax-row.TimeMin)
	}
}

// sizesMax bounds the memory of sizes to about 40 MiB. Further objects are read for their size.
const sizesMax = 1 << 20

// listedSizes has those that a listing has told, by a hash of the key.
type listedSizes map[uint64]uint32

var sizesSeed = maphash.MakeSeed()

func (s listedSizes) add(key string, size int64) {
	if len(s) < sizesMax && size <= math.MaxUint32 {
		s[maphash.String(sizesSeed, key)] = uint32(size)
	}
}

func (s listedSizes) of(key string) (size int64, ok bool) {
	n, ok := s[maphash.String(sizesSeed, key)]
	return int64(n), ok
}
