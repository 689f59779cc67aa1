package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

// bucketCommand is a command that reads a bucket.
type bucketCommand struct {
	name   string
	ofCopy bool // it reads the backup, and not the cluster's bucket
	// run returns all that the command reports or delivers.
	run func(w *responseWorld, store *flipping) (any, error)
}

var bucketCommands = []bucketCommand{
	{"verify", false, (*responseWorld).verify},
	{"verify a backup", true, (*responseWorld).verify},
	{"read", false, (*responseWorld).read},
	{"read a backup", true, (*responseWorld).read},
	{"back up", false, (*responseWorld).firstBackup},
	{"recheck a backup", true, (*responseWorld).recheck},
	{"restore", true, (*responseWorld).restore},
	{"recover", false, (*responseWorld).dryRun},
	{"repair", false, (*responseWorld).repair},
	{"scrub", false, (*responseWorld).scrub},
	{"collect", false, (*responseWorld).runGC},
}

// Each response that a command gets from a healthy store has a flipped bit once. That changes no result.
func TestOneBadResponseIsNoDamage(t *testing.T) {
	for _, c := range bucketCommands {
		t.Run(c.name, func(t *testing.T) {
			inResponseWorld(t, func(w *responseWorld) {
				healthy := w.storeOf(c)
				want, err := c.run(w, healthy)
				require.NoError(w, err)
				require.NotEmpty(w, healthy.responses)
				flips := healthy.flips()
				for i := 0; i < len(flips); i += testenv.Scale(3, 1) {
					f := flips[i]
					store := w.storeOf(c)
					store.flip = f
					got, err := c.run(w, store)
					require.Equal(w, 1, store.flipped, "%+v", f)
					if assert.NoError(w, err, "%+v", f) {
						assert.Equal(w, want, got, "%+v", f)
					}
				}
			})
		})
	}
}

func TestLastingDamageIsReported(t *testing.T) {
	inResponseWorld(t, func(w *responseWorld) {
		for _, c := range bucketCommands {
			healthy := w.storeOf(c)
			want, err := c.run(w, healthy)
			require.NoError(w, err)
			keys := []string{holding(w.T, w.bucket, fragment.ChainsPrefix(), "a", w.ends["a"]-1)}
			if strings.HasPrefix(c.name, "verify") {
				// That chain is retired. Its opening is read only to compare the cluster.
				delete(healthy.responses, healthy.Keys(fragment.ChainsPrefix())[0])
				keys = slices.Sorted(maps.Keys(healthy.responses))
			}
			for _, key := range keys {
				store := w.storeOf(c)
				data, _ := store.Object(key)
				data[0] ^= 1
				data[len(data)/2] ^= 1
				if i := bytes.Index(data, []byte(entry("a", w.ends["a"]-1))); i > 0 {
					data[i] ^= 2
				}
				store.Put(key, data)
				got, err := c.run(w, store)
				assert.False(w, err == nil && assert.ObjectsAreEqual(want, got), "%s does not notice the damage of %s", c.name, key)
			}
		}
	})
}

func TestBackupAndRepairNoticeTheRecordOfAnotherBoot(t *testing.T) {
	inResponseWorld(t, func(w *responseWorld) {
		boots := w.bucket.Keys(fragment.NodesPrefix())
		other, _ := w.bucket.Object(boots[1])
		w.bucket.Put(boots[0], other)

		result, err := w.firstBackup(w.storeOf(bucketCommand{}))
		require.NoError(w, err)
		require.Contains(w, fmt.Sprint(result), "damaged in the cluster's bucket; no entry and no start depends on it\" object="+boots[0])

		r, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: open(w.bucket), FromStore: open(w.target), Stateless: true})
		require.NoError(w, err)
		_, err = r.Look(w.Context())
		require.NoError(w, err)
		_, err = r.Run(w.Context())
		require.NoError(w, errors.Join(err, r.Close()))
		require.Equal(w, objects(w.target)[boots[0]], objects(w.bucket)[boots[0]])
	})
}

// bitFlip chooses a bit in one response.
type bitFlip struct {
	key  string
	read int // which of the key's responses, from 1
	at   int // the byte in that response
}

// flipping is a store that records its responses, and flips a bit in one of them. Creates and deletes go to its own clone.
type flipping struct {
	*blobtest.Mem
	original *blobtest.Mem // only its keys count: a command may give others random names
	flip     bitFlip

	mu        sync.Mutex
	responses map[string][][]byte
	flipped   int
	paused    bool // responses are neither recorded nor changed
}

func (s *flipping) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := s.Mem.ReadRange(ctx, key, offset, length)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, counts := s.original.Object(key); !counts || s.paused || len(data) <= 1 { // one byte only shows that the object exists
		return data, size, err
	}
	s.responses[key] = append(s.responses[key], bytes.Clone(data))
	if key == s.flip.key && len(s.responses[key]) == s.flip.read {
		data[min(s.flip.at, len(data)-1)] ^= 1
		s.flipped++
	}
	return data, size, err
}

func (s *flipping) pause(paused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused = paused
}

// jsonToken matches a name, a string or a number, up to its last character.
var jsonToken = regexp.MustCompile(`[^{,:]("[:,}]|[,}])`)

// flips returns a flip for each recorded response. The first object of each kind gets one in each of its parts or fields.
func (s *flipping) flips() (all []bitFlip) {
	seen := make(map[string]bool)
	for _, key := range slices.Sorted(maps.Keys(s.responses)) {
		kind := kindAt(s.original, key)
		for i, data := range s.responses[key] {
			places := []int{len(data) / 2}
			switch {
			case seen[kind]:
			case json.Valid(data):
				for _, token := range jsonToken.FindAllIndex(data, -1) {
					places = append(places, token[0])
				}
			default:
				places = append(places, min(fragment.HeadLen/4, len(data)-1), len(data)-1)
			}
			for _, at := range places {
				all = append(all, bitFlip{key, i + 1, at})
			}
		}
		seen[kind] = true
	}
	return all
}

// kindAt returns the first folder of a key, and the kind of its object if that has a head.
func kindAt(mem *blobtest.Mem, key string) string {
	folder, _, _ := strings.Cut(key, "/")
	data, _ := mem.Object(key)
	head, err := fragment.DecodeHead(data)
	switch {
	case checked.Parse(fragment.ClusterID{}, key).Class == checked.IndexPart:
		return "index part"
	case err == nil:
		return folder + " " + head.Kind.String()
	case folder == "backup":
		return strings.TrimRight(key, "-0123456789abcdef")
	case json.Valid(data):
		return folder + " JSON"
	}
	return folder
}

// responseWorld has a stateless node's bucket with every kind of object, and a backup of it.
type responseWorld struct {
	*backupWorld
	bucket   *blobtest.Mem // as it was at the backup
	restores int
}

func inResponseWorld(t *testing.T, script func(w *responseWorld)) {
	usual := indexstore.Limits
	defer func() { indexstore.Limits = usual }()
	bubble.Test(t, func(t *testing.T) {
		w := &responseWorld{backupWorld: &backupWorld{T: t, source: blobtest.NewMem(), target: blobtest.NewMem(), ends: make(map[string]wpd.LSN)}}
		w.home = statelessOn(t, w.source)
		w.start()
		defer func() { w.proc.Crash() }()
		appendWith := func(sizes indexstore.Sizes, n int) {
			require.NoError(t, w.proc.Stop())
			indexstore.Limits = sizes
			w.start()
			w.append("a", n)
			w.append("b", 1)
		}
		require.NoError(t, w.proc.Stop())
		r, err := node.OpenRecovery(t.Context(), node.RecoverConfig{Store: open(w.source), Stateless: true})
		require.NoError(t, err)
		_, err = r.Run(t.Context())
		require.NoError(t, errors.Join(err, r.Close()))
		w.start()
		w.append("a", 10)
		w.restart()
		w.collect()
		appendWith(tiny, 4)
		appendWith(usual, 9)
		w.appendTail("a", 1)

		c := w.config(w.source, w.target)
		c.Keep = time.Hour
		_, err = backup.Run(t.Context(), c)
		require.NoError(t, err)
		w.bucket = w.source.Clone()
		var kinds []string
		for _, key := range w.bucket.Keys("") {
			kinds = append(kinds, kindAt(w.bucket, key))
		}
		require.Subset(t, kinds, []string{
			"chains opening", "chains fragment", "chains seal", "index index", "index index root", "index part", "packs pack", "packs index",
			"checkpoints JSON", "checkpoint-parts", "metadata", "cluster.json JSON", "nodes JSON", "incarnations JSON",
		})
		script(w)
	})
}

func statelessOn(t *testing.T, raw blobstore.Raw) *testcluster.World {
	home := &testcluster.World{Raw: raw, Config: node.Config{Stateless: true}}
	configure(&home.Config)
	home.Config.Log.FragmentBytes = 64 << 10
	home.Config.Log.ScrubBytesPerSec = -1
	return home
}

func (w *responseWorld) storeOf(c bucketCommand) *flipping {
	mem := w.bucket
	if c.ofCopy {
		mem = w.target
	}
	return &flipping{Mem: mem.Clone(), original: mem, responses: make(map[string][][]byte)}
}

func (w *responseWorld) verify(store *flipping) (any, error) {
	r, err := offline.Verify(w.Context(), open(store), offline.VerifyOptions{})
	if err != nil {
		return nil, err
	}
	return fmt.Sprint(r.Cluster, r.Checkpoint, r.Objects, r.Problems, r.Notes), nil
}

func (w *responseWorld) read(store *flipping) (any, error) {
	b, err := offline.Open(w.Context(), open(store), offline.Options{})
	if err != nil {
		return nil, err
	}
	all := []string{fmt.Sprint(b.Cluster(), b.Checkpoint().Key, b.Checkpoint().Damage, b.LostObjects())}
	for _, l := range b.Logs() {
		for e, err := range b.Read(w.Context(), l, offline.ReadOptions{}) {
			if err != nil {
				return nil, err
			}
			all = append(all, fmt.Sprint(l.Name, e.LSN, string(e.Data)))
		}
	}
	return all, nil
}

// warnings returns a logger, and a function that returns the warnings and errors that it has got.
func warnings() (*slog.Logger, func() string) {
	var text lockedText
	return slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelWarn})), text.String
}

type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lockedText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (w *responseWorld) runBackup(c backup.Config) (string, error) {
	var warned func() string
	c.Logger, warned = warnings()
	r, err := backup.Run(w.Context(), c)
	if err != nil {
		return "", err
	}
	return fmt.Sprint(r.Logs, r.CopiedObjects, r.LostRuns, r.Runs, warned()), nil
}

func (w *responseWorld) firstBackup(store *flipping) (any, error) {
	target := blobtest.NewMem()
	report, err := w.runBackup(w.config(store, target))
	differing := []string{report}
	for key, copied := range objects(target) {
		original, there := store.Object(key)
		if there && string(original) != copied {
			differing = append(differing, key)
		}
	}
	return differing, err
}

func (w *responseWorld) recheck(store *flipping) (any, error) {
	c := w.config(w.bucket, store)
	c.Recheck = true
	return w.runBackup(c)
}

func (w *responseWorld) restore(store *flipping) (any, error) {
	w.restores++
	name := fmt.Sprint("restored", w.restores)
	logger, warned := warnings()
	if _, err := restore.Run(w.Context(), restore.Config{Copy: open(store), Name: "a", As: name, Client: w.proc.Client(), Logger: logger}); err != nil {
		return nil, err
	}
	all := []string{warned()}
	for e, err := range w.log(name).Read(w.Context(), wpd.Earliest) {
		require.NoError(w, err)
		all = append(all, string(e.Data))
	}
	return all, nil
}

func (w *responseWorld) look(c node.RecoverConfig) (_ any, err error) {
	var warned func() string
	c.Logger, warned = warnings()
	c.Stateless = true
	c.DryRun = true
	r, err := node.OpenRecovery(w.Context(), c)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	report, err := r.Look(w.Context())
	if err != nil {
		return nil, err
	}
	report.Identity = "" // it is random
	text, err := json.Marshal([]any{report, r.Backup(), warned()})
	return string(text), err
}

func (w *responseWorld) dryRun(store *flipping) (any, error) {
	return w.look(node.RecoverConfig{Store: open(store)})
}

func (w *responseWorld) repair(store *flipping) (any, error) {
	return w.look(node.RecoverConfig{Store: open(store), FromStore: open(w.target)})
}

// onNode starts a node on a store. Only the responses during job count. It returns the node's warnings too.
func (w *responseWorld) onNode(store *flipping, home *testcluster.World, job func(p *testcluster.Proc) (any, error)) (any, error) {
	var warned func() string
	home.Config.Logger, warned = warnings()
	store.pause(true)
	p, err := home.Start(w.Context())
	require.NoError(w, err)
	defer p.Crash()
	synctest.Wait() // what the start does in the background would count in some runs only
	before := warned()
	store.pause(false)
	result, err := job(p)
	store.pause(true)
	return fmt.Sprint(result, strings.TrimPrefix(warned(), before)), err
}

func (w *responseWorld) scrub(store *flipping) (any, error) {
	home := statelessOn(w.T, store)
	home.Config.Log.ScrubBytesPerSec = 1 << 40
	home.Config.Log.ScrubInterval = 10 * time.Second
	return w.onNode(store, home, func(p *testcluster.Proc) (any, error) {
		for {
			s, err := p.Node.Status(w.Context())
			if err != nil || s.GetScrub().GetPasses() > 0 {
				return s.GetScrub().GetProblemsTotal(), err
			}
			time.Sleep(time.Second)
		}
	})
}

func (w *responseWorld) runGC(store *flipping) (any, error) {
	return w.onNode(store, statelessOn(w.T, store), func(p *testcluster.Proc) (any, error) {
		r, err := p.Client().RunGC(w.Context())
		return fmt.Sprint(r.Compactions, len(store.Keys(fragment.ChainsPrefix())), len(store.Keys(fragment.PacksPrefix()))), err
	})
}
