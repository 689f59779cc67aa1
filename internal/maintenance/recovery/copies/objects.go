package copies

import (
	"context"
	"errors"
	"io/fs"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/ownjson"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
	"github.com/wpd-io/wpd/segment"
)

// objectsAtOnce bounds the whole objects that are in memory.
const objectsAtOnce = 8

// read returns nil for an object that is missing.
func read(ctx context.Context, store segment.Store, key string) ([]byte, error) {
	data, _, err := store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax+1)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.Object("read", key, err)
	}
	return data, nil
}

// readIntact returns nil for an object that is damaged or missing. It reads a damaged one twice, because the damage may
// have happened in transit.
func readIntact(ctx context.Context, store segment.Store, cluster fragment.ClusterID, key string) ([]byte, error) {
	for range 2 {
		data, err := read(ctx, store, key)
		if err != nil || data == nil {
			return nil, err
		}
		intact, err := isIntact(cluster, key, data)
		if err != nil {
			return nil, err
		}
		if intact {
			return data, nil
		}
	}
	return nil, nil
}

// isIntact reports whether data are whole, and belong under a key. Errors: *fragment.VersionError.
func isIntact(cluster fragment.ClusterID, key string, data []byte) (bool, error) {
	if isRecord(key) {
		var o struct{ Cluster string }
		valid := ownjson.Unmarshal(data, &o) == nil
		return valid && (o.Cluster == cluster.String() || strings.HasPrefix(key, keys.InUsePrefix)), nil
	}
	if _, id, isPart := indexstore.ParsePartKey(key); isPart {
		return id.Check(key, data) == nil, nil
	}
	f, err := fragment.Decode(data)
	if errs.Has[*fragment.VersionError](err) {
		return false, fragment.At(err, key, 0)
	}
	if err != nil || f.Head.Cluster != cluster {
		return false, nil
	}
	h := f.Head
	isIndex := h.Kind == fragment.KindIndex || h.Kind == fragment.KindRoot
	if e, n, err := fragment.ParseChainKey(key); err == nil {
		return h.Epoch == e && h.N == n && !isIndex && h.Kind != fragment.KindPack, nil
	}
	if e, _, to, sum, err := fragment.ParseIndexKey(key); err == nil {
		return h.Epoch == e && h.N == to && isIndex && fragment.Checksum(data) == sum, nil
	}
	e, id, err := fragment.ParsePackKey(key)
	isPack := h.Kind == fragment.KindPack && h.Job() == id.Job && h.N == id.N
	return err == nil && h.Epoch == e && (isPack || isIndex && id.N == 0), nil
}

// isRecord reports whether a key is that of a JSON object which a backup copies.
func isRecord(key string) bool {
	_, _, notBoot := fragment.ParseBootKey(key)
	_, notClaim := fragment.ParseIncarnationKey(key)
	return key == fragment.ClusterKey || notBoot == nil || notClaim == nil || strings.HasPrefix(key, keys.InUsePrefix)
}

// intactKeys returns the keys whose objects are intact in the backup.
func (b *Backup) intactKeys(ctx context.Context, keys []string) ([]string, error) {
	intact, _, err := splitIntact(ctx, b.store, b.cluster, keys)
	return intact, err
}

// splitIntact reads objects, and returns the keys of the intact ones and of the others, each in the given order.
func splitIntact(ctx context.Context, store segment.Store, cluster fragment.ClusterID, keys []string) (intact, lost []string, _ error) {
	whole := make([]bool, len(keys))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(objectsAtOnce)
	for i, key := range keys {
		g.Go(func() error {
			data, err := readIntact(ctx, store, cluster, key)
			whole[i] = data != nil
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, nil, err
	}
	for i, key := range keys {
		if whole[i] {
			intact = append(intact, key)
		} else {
			lost = append(lost, key)
		}
	}
	return intact, lost, nil
}
