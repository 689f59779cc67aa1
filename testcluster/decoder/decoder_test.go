package decoder

import (
	"archive/zip"
	"encoding/json"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Package fragment compares Decode with its own decoder, on random objects. These tests read a bucket that a release
// has stored. Those of later releases lack a fragment on purpose.
const release = "../../internal/dev/compat/testdata/1c3a7a6196b3/stateless.zip"

// Two objects of that bucket.
const (
	aFragment = "chains/0000000000300006/0000000000000001"
	aPack     = "packs/0000000000000001/0000000000000004-000000000000022b-0000000000000001"
)

// acknowledged is a log as the release's clients saw it.
type acknowledged struct {
	Name    string
	First   uint64
	Skipped int
	Config  struct{ Encrypt bool }
	Entries []struct {
		LSN  uint64
		Data []byte
	}
}

// objects is a bucket, by key.
type objects map[string][]byte

func recorded(t *testing.T) (objects, []acknowledged) {
	archive, err := zip.OpenReader(release)
	require.NoError(t, err)
	defer archive.Close()
	bucket := objects{}
	for _, f := range archive.File {
		key, inBucket := strings.CutPrefix(f.Name, "bucket/")
		if inBucket && !f.FileInfo().IsDir() {
			bucket[key], err = fs.ReadFile(archive, f.Name)
			require.NoError(t, err)
		}
	}
	text, err := fs.ReadFile(archive, "logs.json")
	require.NoError(t, err)
	var logs []acknowledged
	require.NoError(t, json.Unmarshal(text, &logs))
	return bucket, logs
}

func (o objects) read() ([]*Log, error) {
	return Read(slices.Collect(maps.Keys(o)), func(key string) ([]byte, error) {
		data, exists := o[key]
		if !exists {
			return nil, fs.ErrNotExist
		}
		return data, nil
	})
}

// damage changes one bit of an object.
func (o objects) damage(key string) {
	o[key] = slices.Clone(o[key])
	o[key][len(o[key])/2] ^= 1
}

func requireAcknowledged(t *testing.T, bucket objects, all []acknowledged) {
	t.Helper()
	logs, err := bucket.read()
	require.NoError(t, err)
	byName := map[string]*Log{}
	for _, l := range logs {
		byName[l.Name] = l
	}
	require.NotEmpty(t, all)
	for _, want := range all {
		l := byName[want.Name]
		require.NotNil(t, l, want.Name)
		require.Equal(t, want.First, l.First, want.Name)
		require.Empty(t, l.Lost, want.Name)
		// Clients see no markers, aborted writes or chunks of large values.
		require.LessOrEqual(t, len(l.Entries), len(want.Entries)+want.Skipped, want.Name)
		for _, e := range want.Entries {
			i := slices.IndexFunc(l.Entries, func(stored Entry) bool { return stored.LSN == e.LSN })
			require.NotEqual(t, -1, i, "%s lacks LSN %d", want.Name, e.LSN)
			require.Equal(t, want.Config.Encrypt, l.Entries[i].Encrypted)
			if !want.Config.Encrypt {
				require.Equal(t, string(e.Data), string(l.Entries[i].Data), "%s, LSN %d", want.Name, e.LSN)
			}
		}
	}
}

func TestReadFindsAllThatWasAcknowledged(t *testing.T) {
	bucket, want := recorded(t)
	requireAcknowledged(t, bucket, want)

	// Each of these has another object that makes up for it.
	bucket.damage("checkpoints/0000000000000004-000000000000023f")
	bucket.damage("packs/0000000000000001/0000000000000004-000000000000022b-index-a")
	requireAcknowledged(t, bucket, want)
}

func TestReadNamesTheDamagedObject(t *testing.T) {
	whole, _ := recorded(t)
	for _, key := range []string{aFragment, aPack} {
		bucket := maps.Clone(whole)
		bucket.damage(key)
		_, err := bucket.read()
		require.ErrorIs(t, err, ErrDamaged)
		require.ErrorContains(t, err, key)

		delete(bucket, key)
		_, err = bucket.read()
		require.ErrorContains(t, err, key)
	}
}

func TestACollectedBucketNeedsACheckpoint(t *testing.T) {
	bucket, _ := recorded(t)
	maps.DeleteFunc(bucket, func(key string, _ []byte) bool { return strings.HasPrefix(key, "checkpoints/") })
	_, err := bucket.read()
	require.ErrorContains(t, err, "has the guard, and no checkpoint")
}

func TestDecodeRefusesEveryChangedByteAndEveryCut(t *testing.T) {
	bucket, _ := recorded(t)
	object := bucket[aFragment]
	o, err := Decode(object)
	require.NoError(t, err)
	require.NotEmpty(t, o.Slices)
	for i := range object {
		changed := slices.Clone(object)
		changed[i] ^= 1 << (i % 8)
		_, err := Decode(changed)
		require.ErrorIs(t, err, ErrDamaged, "byte %d", i)
		_, err = Decode(object[:i:i])
		require.ErrorIs(t, err, ErrDamaged, "%d bytes", i)
	}
}
