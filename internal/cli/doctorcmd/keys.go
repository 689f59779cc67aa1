package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// keyStoreFinding is what wpd doctor found out about a key store.
type keyStoreFinding struct {
	URL          string `json:"url"`
	KeepsDeleted string `json:"keeps_deleted"` // yes, no or unknown
	Detail       string `json:"detail,omitempty"`
}

// examineKeyStore returns nil without a key store. It needs no master key.
func (c *doctorConfig) examineKeyStore(cmd *cobra.Command) (_ *keyStoreFinding, err error) {
	url, err := connect.KeyStoreOf(cmd)
	if err != nil || url == "" {
		return nil, err
	}
	if bucketurl.Parse(url).MayOverlap(bucketurl.Parse(c.bucket)) {
		return nil, exit.Usagef(cmd, "the key store and the bucket overlap, so a node refuses them; the key store needs a place of its own")
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), min(c.timeout, time.Minute))
	defer cancel()
	defer removeDirs(cmd, temporaryDirs(url))
	place, err := drivers.Open(ctx, url, blobstore.Options{})
	if err != nil {
		return nil, fmt.Errorf("key store: %w", err)
	}
	defer func() { err = errors.Join(err, place.Close()) }()
	if err := place.Probe(ctx); errs.Has[*blobstore.ProbeError](err) {
		return nil, exit.Advise(exit.WithCode(exit.DataLoss, fmt.Errorf("key store %s: %w", place.URL(), err)), "use another store")
	} else if errors.Is(err, blobstore.ErrUnsorted) {
		return nil, fmt.Errorf("key store: %w", err)
	} else if err != nil {
		return nil, exit.Advise(exit.WithCode(exit.Unavailable, fmt.Errorf("key store %s: %v", place.URL(), err)), exit.CheckAccess)
	}
	f := &keyStoreFinding{URL: place.URL(), KeepsDeleted: "unknown"}
	switch how, err := place.KeepsDeleted(ctx); {
	case errors.Is(err, errors.ErrUnsupported):
		f.Detail = "snapshots and backups of a file system cannot be seen from here"
	case err != nil:
		f.Detail = "the store does not tell: " + err.Error()
	case how == "":
		f.KeepsDeleted = "no"
	default:
		f.KeepsDeleted, f.Detail = "yes", how
	}
	return f, nil
}

func (f *keyStoreFinding) print(w io.Writer, ink output.Ink) (err error) {
	if f == nil {
		return nil
	}
	switch f.KeepsDeleted {
	case "yes":
		_, err = fmt.Fprintf(w, "%s the key store %s keeps deleted objects: %s. An erased log stays readable as long as its key is kept.\n", ink.Red("warning:"), f.URL, f.Detail)
	case "no":
		_, err = fmt.Fprintf(w, "the key store %s works, and keeps no deleted objects\n", f.URL)
	default:
		_, err = fmt.Fprintf(w, "the key store %s works. Make sure that it keeps no deleted objects; %s\n", f.URL, f.Detail)
	}
	return err
}
