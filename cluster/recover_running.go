package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/segment/checked"
)

// process describes this process. dir is nil without a data directory.
func (c *Config) process(dir *dataDir) checked.Process {
	p := checked.Process{PID: os.Getpid(), GRPC: cmp.Or(c.Addr, c.Info.GRPC), Bucket: c.BucketURL}
	p.Host, _ = os.Hostname() // without it, the node is found by its address only
	if dir != nil {
		p.Dir = dir.path
	}
	return p
}

// LastBoot is the latest start of a node that may still run.
type LastBoot struct {
	Name string
	GRPC string // empty: it had no listener, or an older version did not record it
	// PID is the process on this machine that has held the node's data directory since that
	// start, or 0 if there is none.
	PID int
	// Identity is the name plus a random part that distinguishes nodes of the same name.
	Identity string
}

// LastBoots returns the nodes that the bucket knows of and the metadata has not removed. It
// leaves out nodes on this machine that use another directory as their bucket: the bucket
// being recovered is then a copy of theirs.
func (r *Recovery) LastBoots(ctx context.Context) ([]LastBoot, error) {
	boots, err := highestBoots(ctx, r.config.Bucket)
	if err != nil {
		return nil, err
	}
	host, _ := os.Hostname() // as in Config.process
	var all []LastBoot
	for _, identity := range slices.Sorted(maps.Keys(boots)) {
		b := LastBoot{Name: nameOf(identity), Identity: identity}
		if n, ok := r.base.State.Node(identity); ok && n.Removed {
			continue
		} else if ok {
			b.GRPC = n.GRPC
		}
		var o checked.BootRecord
		_, err := readJSON(ctx, r.config.Bucket, fragment.BootKey(identity, boots[identity]), &o)
		if _, damaged := errors.AsType[*BucketError](err); err != nil && !damaged {
			return nil, err
		}
		p := o.Process
		b.GRPC = cmp.Or(p.GRPC, b.GRPC)
		if host != "" && p.Host == host {
			if differentDirectories(p.Bucket, r.config.BucketURL) {
				continue
			}
			if b.PID, err = r.holder(p); err != nil {
				return nil, fmt.Errorf("find out whether node %s runs: %w", b.Name, err)
			}
		}
		all = append(all, b)
	}
	return all, nil
}

// Identities returns the nodes that have started on the bucket and that the metadata have not
// removed. Only these can have had a part in a chain that is newer than the metadata.
func (r *Recovery) Identities(ctx context.Context) ([]string, error) {
	boots, err := highestBoots(ctx, r.config.Bucket)
	if err != nil {
		return nil, err
	}
	for n := range r.base.State.Nodes() {
		if n.Removed {
			delete(boots, n.Identity)
		} else {
			boots[n.Identity] = n.Boot
		}
	}
	delete(boots, r.me.Identity)
	return slices.Sorted(maps.Keys(boots)), nil
}

// holder returns p's process id if p still holds the lock on its data directory. It returns 0
// if p does not, or if the lock cannot be inspected.
func (r *Recovery) holder(p checked.Process) (int, error) {
	lock := filepath.Join(p.Dir, lockName)
	if p.Dir == "" {
		return 0, nil
	}
	if r.dir != nil {
		if same, _ := sameFile(lock, r.dir.lock.Name()); same {
			return 0, nil
		}
	}
	f, err := os.Open(lock)
	if err != nil {
		return 0, nil // the directory is lost, or another user's
	}
	defer f.Close() //nolint:errcheck // it was only read
	if readPID(f) != p.PID {
		return 0, nil
	}
	free, err := localdisk.TryLock(f)
	switch {
	case err != nil:
		return 0, err
	case free:
		return 0, localdisk.Unlock(f)
	}
	return p.PID, nil
}

// differentDirectories reports whether two URLs name file:// buckets that both exist and
// are not the same.
func differentDirectories(a, b string) bool {
	var files []string
	for _, bucket := range []string{a, b} {
		u, err := url.Parse(bucket)
		if err != nil || u.Scheme != "file" {
			return false
		}
		files = append(files, filepath.Join(u.Path, u.Query().Get("prefix"), fragment.ClusterKey))
	}
	same, err := sameFile(files[0], files[1])
	return err == nil && !same
}

func sameFile(a, b string) (bool, error) {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	err := errors.Join(errA, errB)
	return err == nil && os.SameFile(x, y), err
}
