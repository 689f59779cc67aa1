package export

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
)

const (
	// Query engines skip a folder whose name starts with an underscore.
	manifestKey  = "_wpd/export.json"
	claimsPrefix = "_wpd/claims/"
	filesPrefix  = "day="

	manifestVersion = 1
	// manifestVersionWhere keeps a wpd that knows no filter from adding all entries.
	manifestVersionWhere = 2
	// manifestVersionTopic marks the export of a topic, whose Identity is that of partition 0 under the topic's name.
	manifestVersionTopic = 3

	recordBytesMax = 1 << 20

	// A create retries every failure, also denied access, until its context ends.
	recordTimeout = 30 * time.Second
	fileTimeout   = 5 * time.Minute
)

// ErrConflict means that the destination holds something other than this export.
var ErrConflict = errors.New("the destination cannot be used")

// ErrWouldSkip means that a file which an earlier run began needs entries that are lost now. Its
// name covers their LSNs, so once it is written no run would add them.
var ErrWouldSkip = errors.New("the export would pass lost entries for good")

// errOvertaken means that another run has made a claim since this one listed the files.
var errOvertaken = errors.New("another export wrote to the destination")

func conflictf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrConflict, fmt.Sprintf(format, args...))
}

// Identity names a log. A new log of the same name has another ID.
type Identity struct {
	Cluster string    `json:"cluster"`
	Log     string    `json:"log"`
	ID      wpd.LogID `json:"log_id"`
}

// manifest says what a destination holds. It never changes.
type manifest struct {
	Version int `json:"version"`
	Identity
	Columns []Column `json:"json_columns,omitempty"`
	Where   string   `json:"where,omitempty"`
}

// file is a Parquet file. Its LSNs have no gap, unless a filter left entries out, or it was
// written for an earlier claim after some of them had been trimmed or lost.
type file struct {
	day string
	Range
}

// destination is what a run knows of the place that it writes to.
type destination struct {
	store *blobstore.Bucket
	place
	expired expired
	holes   holes
	claims  uint64 // the number of the newest claim
	files   ranges // the LSNs in files, the pending one included
	pending *file  // the file of the newest claim, if it is missing
	last    file   // the one with the highest LSNs that exists or is being stored

	typed     bool   // the files have typed columns, and so they have tallies
	fileCount int    // of the files that exist
	tally     *tally // of those files; nil unless typed and listed
}

// readManifest returns nil for an empty destination.
func (d *destination) readManifest(ctx context.Context) (*manifest, error) {
	// The listing comes first. Whatever another run has written by then, its manifest is older.
	var other string
	for key, err := range d.store.List(ctx, "", "") {
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(path.Base(key), ".") && !strings.HasSuffix(key, "/") { // as file managers and consoles leave them
			other = key
			break
		}
	}
	data, _, err := d.store.ReadRange(ctx, manifestKey, 0, recordBytesMax)
	switch {
	case errors.Is(err, fs.ErrNotExist) && other != "":
		return nil, conflictf("it is not empty and holds no export: it has %q, and no %s", other, manifestKey)
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	}
	var m manifest
	if err := json.Unmarshal(data, &m); err != nil {
		return nil, conflictf("%s is damaged: %v", manifestKey, err)
	}
	if m.Version < manifestVersion || m.Version > manifestVersionTopic {
		return nil, conflictf("%s has version %d; this wpd knows versions %d to %d", manifestKey, m.Version, manifestVersion, manifestVersionTopic)
	}
	taken := newNames(m.layout().reserved)
	for _, c := range m.Columns {
		if !slices.Contains(types, c.Type) || c.Name == "" || !taken.take(c.Name) {
			return nil, conflictf("%s is damaged: its column %q has an unknown type, or no name of its own", manifestKey, c)
		}
	}
	return &m, nil
}

// createManifest returns the manifest that is stored, which may be another run's.
func (d *destination) createManifest(ctx context.Context, m manifest) (*manifest, error) {
	data, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	if err := d.create(ctx, manifestKey, append(data, '\n'), recordTimeout); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	// Create compares only the ends of an object that exists, so even success proves nothing.
	stored, err := d.readManifest(ctx)
	if err == nil && stored == nil {
		err = conflictf("%s is gone right after it was written", manifestKey)
	}
	return stored, err
}

func (d *destination) create(ctx context.Context, key string, data []byte, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return d.store.CreateLarge(ctx, key, data) // one Kafka record may exceed fileBytesMax
}

// mark stores one of the export's own records whose name says all.
func (d *destination) mark(ctx context.Context, key string) error {
	if err := d.create(ctx, d.ownKey(key), []byte("\n"), recordTimeout); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// list finds the newest claim, and then the files. In this order it sees the file of every
// older claim.
func (d *destination) list(ctx context.Context) error {
	claimed, err := d.newestClaim(ctx)
	if err != nil {
		return err
	}
	d.last = file{}
	var files ranges
	names := map[Range]bool{}
	for key, err := range d.store.List(ctx, d.folder()+filesPrefix, "") {
		if err != nil {
			return err
		}
		if !strings.HasSuffix(key, ".parquet") {
			continue
		}
		f, ok := d.parseFile(key)
		if !ok {
			return conflictf("wpd export did not write %q, and queries would read it; move it away", key)
		}
		if !slices.Equal(files.missing(f.Range), []Range{f.Range}) {
			return conflictf("%q has %ss that another file has too; remove it, and the next run adds what is missing", key, d.layout().unit)
		}
		files.add(f.Range)
		d.noteLast(f)
		names[f.Range] = true
	}
	if d.typed {
		sum, err := d.sumTallies(ctx, names)
		if err != nil {
			return err
		}
		d.tally = sum
	}
	d.files, d.pending, d.fileCount = files, nil, len(names)
	if claimed != nil && slices.Equal(d.files.missing(claimed.Range), []Range{claimed.Range}) {
		d.pending = claimed
		d.files.add(claimed.Range)
	}
	return nil
}

// newestClaim sets d.claims, and returns the file of that claim; nil if there is none.
func (d *destination) newestClaim(ctx context.Context) (*file, error) {
	for key, err := range d.store.List(ctx, d.ownKey(claimsPrefix), d.claimKey(d.claims)) {
		if err != nil {
			return nil, err
		}
		if n, err := strconv.ParseUint(strings.TrimPrefix(key, d.ownKey(claimsPrefix)), 10, 63); err == nil && key == d.claimKey(n) {
			d.claims = n
		}
	}
	if d.claims == 0 {
		return nil, nil
	}
	data, _, err := d.store.ReadRange(ctx, d.claimKey(d.claims), 0, recordBytesMax)
	if err != nil {
		return nil, err
	}
	f, ok := d.parseFile(strings.TrimSpace(string(data)))
	if !ok {
		return nil, conflictf("%s is damaged; remove it while no export runs", d.claimKey(d.claims))
	}
	return &f, nil
}

// checkCurrent returns errOvertaken if there is a claim that d does not know.
func (d *destination) checkCurrent(ctx context.Context) error {
	switch _, _, err := d.store.ReadRange(ctx, d.claimKey(d.claims+1), 0, 1); {
	case err == nil:
		return errOvertaken
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return nil
}

// claim reserves the LSNs of a file. Two runs that claim the same name both succeed, and then
// write the same rows to it. A claim is short enough for Create to compare all of it.
func (d *destination) claim(ctx context.Context, f file) error {
	err := d.create(ctx, d.claimKey(d.claims+1), []byte(d.fileKey(f)+"\n"), recordTimeout)
	if errors.Is(err, fs.ErrExist) {
		return errOvertaken
	}
	if err == nil {
		d.claims++
		d.files.add(f.Range)
	}
	return err
}

// put stores a file that is claimed, unless another run was first. Its tally comes before it,
// so that no crash leaves the file without one.
func (d *destination) put(ctx context.Context, f file, data []byte, t *tally) (stored bool, err error) {
	if d.typed {
		for _, key := range t.keys(f.Range) {
			if err := d.mark(ctx, key); err != nil {
				return false, err
			}
		}
	}
	err = d.create(ctx, d.fileKey(f), data, fileTimeout)
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	return err == nil, err
}
