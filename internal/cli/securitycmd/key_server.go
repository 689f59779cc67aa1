package securitycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// unnamedServerWait is how long a key command without flags looks for a server at the default address.
const unnamedServerWait = 3 * time.Second

// neededKeys is connect.KeysOf for a command that cannot do without. Without key flags it takes
// the server's, if those are a directory and a file of this machine, as under wpd dev.
func neededKeys(cmd *cobra.Command) (e node.EncryptionConfig, fromServer bool, _ error) {
	e, err := connect.KeysOf(cmd)
	if err != nil || e.KeyStore != "" {
		return e, false, err
	}
	t, err := connect.TargetOf(cmd)
	if err != nil {
		return e, false, err
	}
	const missing = "no key store: give --key-store, and --master-key-file or --master-key-url, as to wpd serve"
	s, err := askAnyServer(cmd, t)
	if err != nil {
		return e, false, exit.Usagef(cmd, "%s; no server told its own: %v", missing, err)
	}
	for _, path := range []string{bucketurl.Dir(s.GetUrl()), s.GetMasterKeyFile()} {
		if _, err := os.Stat(path); err != nil {
			return e, false, exit.Usagef(cmd, missing)
		}
	}
	return node.EncryptionConfig{KeyStore: s.GetUrl(), MasterKeyFile: s.GetMasterKeyFile()}, true, nil
}

// askAnyServer describes the key store of the server that is named, or else of one at the default address.
func askAnyServer(cmd *cobra.Command, t connect.Target) (*adminv1.GetKeyStoreResponse, error) {
	ctx, cancel := t.Context(cmd.Context())
	defer cancel()
	if !t.NamesServer(cmd) {
		ctx, cancel = context.WithTimeout(ctx, unnamedServerWait)
		defer cancel()
	}
	a, err := t.DialAdmin(ctx)
	if err != nil {
		return nil, err
	}
	defer a.Close() //nolint:errcheck // nothing is under way
	return a.KeyStore(ctx)
}

// serverKeyStore checks that a server's cluster uses the store, or a copy of it: another cluster would call
// all keys unused. The result is nil if the server cannot describe its key store for now.
func serverKeyStore(ctx context.Context, a *client.Admin, store *keystore.Store) (*adminv1.GetKeyStoreResponse, error) {
	s, err := a.KeyStore(ctx)
	switch {
	case err != nil && !errors.Is(err, wpd.ErrUnavailable):
		return nil, err
	case s.GetMissingClusterKey() != "":
		return nil, exit.WithCode(exit.NotFound, errors.New("the server serves no encrypted log: "+s.GetLocked()))
	case s.GetId() == store.ID().String():
		return s, nil
	case s.GetId() != "":
		return nil, fmt.Errorf("%w: the server's cluster uses the key store %s, but this one is %s", keystore.ErrOtherStore, s.GetId(), store.ID())
	}
	named, err := a.ReadObject(ctx, keys.StoreObject)
	if err == nil || errors.Is(err, wpd.ErrNotFound) {
		err = store.CheckNamed(named)
	}
	return s, err
}

func notOwner(s *adminv1.GetKeyStoreResponse) error {
	return exit.WithCode(exit.Conflict, errors.New(s.GetNotOwner()))
}

func newKeyAdoptCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "adopt",
		Short: "Hand the key store over to a recovered cluster",
		Long: `Make the server's cluster the owner of its key store. Only the owner creates and erases
keys. A cluster that was recovered from a backup reads and writes its encrypted logs at
once, but is not the owner, because the original may still need the same keys.

Run this after a real disaster, and never in a drill. The former owner can then no longer
create or erase keys, and this cluster can erase keys that the former owner needs.
The command asks for confirmation. Without a terminal it requires --yes.`,
		Example: `  wpd key adopt --addr 10.0.0.5:7070`,
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return adoptKeyStore(cmd) },
	}
	connect.AddServerFlags(cmd)
	connect.AddKeyFlags(cmd)
	cmdline.AddYesFlag(cmd)
	return cmd
}

func adoptKeyStore(cmd *cobra.Command) error {
	ctx, a, done, err := connect.Admin(cmd)
	if err != nil {
		return err
	}
	defer done() //nolint:errcheck // nothing is under way
	// Key flags are not needed. If there are some, they must name the store that changes hands.
	e, err := connect.UsableKeys(ctx, cmd)
	if err == nil && e.KeyStore != "" {
		err = withKeyStore(ctx, e, func(ctx context.Context, store *keystore.Store) error {
			_, err := serverKeyStore(ctx, a, store)
			return err
		})
	}
	if err != nil {
		return err
	}
	s, err := a.KeyStore(ctx)
	if err != nil {
		return err
	}
	changed := s.GetNotOwner() != ""
	if changed {
		what := fmt.Sprintf("This takes the key store %s from any other cluster, and lets this one erase keys that the other needs", s.GetUrl())
		if err := cmdline.Confirm(ctx, cmd, what, "adopt"); err != nil {
			return err
		}
	}
	// An owner calls too, which finishes an interrupted run. For a locked server it gives the reason.
	if err := a.AdoptKeyStore(ctx); errors.Is(err, wpd.ErrUncertain) {
		return exit.Advise(err, "run the command again")
	} else if err != nil {
		return err
	}
	result := struct {
		KeyStore string `json:"key_store"`
		Changed  bool   `json:"changed"`
	}{s.GetUrl(), changed}
	return output.Result(cmd, result, func(w io.Writer, _ output.Ink) error {
		text := "this cluster owned the key store %s already\n"
		if changed {
			text = "this cluster owns the key store %s now; give wpd key backup a new target\n"
		}
		_, err := fmt.Fprintf(w, text, s.GetUrl())
		return err
	})
}
