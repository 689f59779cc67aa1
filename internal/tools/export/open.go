package export

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
)

// Open opens a destination, and makes its directory if it is missing. It refuses a place in the
// bucket of the cluster, where verification would report the files as foreign. It also refuses to
// begin an export inside another, whose queries would read the new files.
func Open(ctx context.Context, rawURL, cluster string, logger *slog.Logger) (*blobstore.Bucket, error) {
	if err := drivers.CheckURL(rawURL); err != nil {
		return nil, err
	}
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, err
	}
	if u.Scheme == "file" {
		err = checkDirectory(*u, cluster)
	} else {
		err = checkPrefix(ctx, *u, cluster, logger)
	}
	if err != nil {
		return nil, err
	}
	return drivers.Open(ctx, rawURL, blobstore.Options{Logger: logger})
}

// checkFolders looks for the cluster's id and for exports in folders: the destination, and then those
// above it. Comparing URLs would miss other names of one store, and not every token may learn the
// cluster's URL. A folder that cannot be read proves nothing: access often ends at the destination.
func checkFolders(folders []string, cluster string, read func(folder, key string) ([]byte, error)) error {
	begun := false // an export that exists goes on, wherever it lies
	for i, folder := range folders {
		data, err := read(folder, fragment.ClusterKey)
		switch {
		case errors.Is(err, blobstore.ErrUnavailable):
			return fmt.Errorf("check that the destination is outside of the cluster's bucket: %w", err)
		case err == nil && strings.Contains(string(data), cluster):
			return conflictf("it is the cluster's own bucket, or lies inside it")
		case begun:
			continue
		}
		_, err = read(folder, manifestKey)
		switch {
		case errors.Is(err, blobstore.ErrUnavailable):
			return fmt.Errorf("check that the destination is outside of other exports: %w", err)
		case err == nil && i > 0:
			return conflictf("it lies inside the export in %q, whose queries would read its files", folder)
		}
		begun = err == nil
	}
	return nil
}

func checkDirectory(u url.URL, cluster string) error {
	var folders []string
	dir := filepath.Join(filepath.FromSlash(u.Path), filepath.FromSlash(u.Query().Get("prefix")))
	for {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			dir = resolved
		}
		folders = append(folders, dir)
		if dir == filepath.Dir(dir) {
			break
		}
		dir = filepath.Dir(dir)
	}
	return checkFolders(folders, cluster, func(folder, key string) ([]byte, error) {
		return os.ReadFile(filepath.Join(folder, filepath.FromSlash(key)))
	})
}

func checkPrefix(ctx context.Context, u url.URL, cluster string, logger *slog.Logger) error {
	q := u.Query()
	var folders []string
	for dir := path.Clean("/" + q.Get("prefix")); ; dir = path.Dir(dir) {
		folders = append(folders, dir)
		if dir == "/" {
			break
		}
	}
	q.Del("prefix")
	u.RawQuery = q.Encode()
	whole, err := drivers.Open(ctx, u.String(), blobstore.Options{ReadOnly: true, Logger: logger})
	if err != nil {
		return nil // opening the destination fails too, and says why
	}
	defer whole.Close() //nolint:errcheck // nothing was written
	return checkFolders(folders, cluster, func(folder, key string) ([]byte, error) {
		data, _, err := whole.ReadRange(ctx, strings.TrimPrefix(path.Join(folder, key), "/"), 0, recordBytesMax)
		return data, err
	})
}
