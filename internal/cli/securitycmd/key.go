package securitycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/backup/emptytarget"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// NewKeyCommand returns wpd key.
func NewKeyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Manage the keys of encrypted logs",
		Long: `Each encrypted log has a key of its own in the key store, and the master key unlocks
the key store. Losing either loses those logs. These commands work on the key store
itself, so they need the same key flags as wpd serve. They need none if the server's key
store and master key are files of this machine, as under wpd dev. They never print a key.`,
		Example: `  wpd key generate master.key
  export WPD_KEY_STORE=s3://our-wal-keys WPD_MASTER_KEY_FILE=master.key
  wpd key status
  wpd key backup --to /mnt/backup/keys`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newKeyGenerateCommand(), newKeyStatusCommand(), newKeyRotateCommand(), newKeyBackupCommand(), newKeyEraseCommand(), newKeyAdoptCommand())
	return cmd
}

func newKeyGenerateCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "generate FILE",
		Short: "Write a new master key to a file",
		Long: `Write 32 random bytes in base64, for --master-key-file. The file gets the mode 0600, and
is never overwritten. Keep a copy in a safe place, apart from the key store.

Run as root, the command gives the file to the directory's owner. If that is root, as in
/etc/wpd, give it to the service yourself: chown wpd FILE.`,
		Example: `  wpd key generate /etc/wpd/master.key`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := args[0]
			if path == "" || path == "-" {
				return exit.Usagef(cmd, "want the name of a file: a key is never printed")
			}
			if err := certs.WriteSecret(path, keystore.Generate()); errors.Is(err, fs.ErrExist) {
				return exit.Advise(err, "choose another name; to change a master key, give the new file to wpd key rotate")
			} else if err != nil {
				return err
			}
			return output.Result(cmd, map[string][]string{"files": {path}}, func(w io.Writer, _ output.Ink) error {
				_, err := fmt.Fprintf(w, "wrote %s; keep a copy, because encrypted logs cannot be read without it\n", path)
				return err
			})
		},
	}
}

func newKeyBackupCommand() *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "backup --to DIR|URL",
		Short: "Copy the key store",
		Long: `Copy the key store, which wpd backup leaves out. The keys stay wrapped, so the copy needs
the master key too. It is a key store itself: nodes can use it, and this command copies
it back.

A log is erased only when no copy has its key. A run to an earlier copy deletes the keys
that were erased since, and the master keys that a rotation has removed. It deletes
nothing else, and no master key from the key store that the cluster uses. The exit code
is 6 if some keys are damaged and were left out. With a server's address, it is also 6 if
the copy lacks a key that the cluster needs, or if the server cannot say which those are.
A directory is refused if its volume is not mounted, which the server or /etc/fstab shows.`,
		Example: `  wpd key backup --key-store s3://our-wal-keys --master-key-file master.key --to /mnt/backup/keys`,
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return backUpKeys(cmd, to) },
	}
	connect.AddServerFlags(cmd)
	connect.AddKeyFlags(cmd)
	cmd.Flags().StringVar(&to, "to", "", "where the copy goes: a directory, or file:///path, s3://, gs://, azblob://")
	return cmd
}

func backUpKeys(cmd *cobra.Command, to string) (err error) {
	if to == "" || strings.HasPrefix(to, "mem:") {
		return exit.Usagef(cmd, "--to wants a directory or a bucket URL: a new one, or an earlier copy")
	}
	if to, err = cmdline.DirURL(to); err != nil {
		return exit.UsageError(cmd, err)
	}
	e, fromServer, err := neededKeys(cmd)
	if err != nil {
		return err
	}
	if bucketurl.Parse(e.KeyStore).MayOverlap(bucketurl.Parse(to)) {
		return exit.Usagef(cmd, "%s and the key store overlap; a copy needs a place of its own", blobstore.Redact(to))
	}
	if err := keystore.CheckOutsideBuckets(to); err != nil {
		return err
	}
	t, err := connect.TargetOf(cmd)
	if err != nil {
		return err
	}
	// The server is asked first, because the copy rightly lacks a key that is created later.
	var use keysInUse
	var status *adminv1.GetStatusResponse
	var unchecked error
	volume := emptytarget.Run{URL: to, Logger: output.Warnings(cmd.ErrOrStderr())}
	namesServer := fromServer || t.NamesServer(cmd)
	if namesServer {
		unchecked = withKeysInUse(cmd, e, func(ctx context.Context, _ *keystore.Store, u keysInUse) error {
			use = u
			var err error
			status, err = u.admin.Status(ctx)
			volume = volume.WithStatus(status)
			for _, b := range status.GetKeyCopies() {
				volume.Targets = append(volume.Targets, emptytarget.LastBackupOf(b))
			}
			return err
		})
	}
	if err := volume.CheckVolume(); err != nil {
		return err
	}
	if err := copyKeys(cmd, e, to); err != nil {
		return err
	}
	const uncompared = "the copy was not compared with the keys that the cluster needs"
	if !namesServer {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s: no server was named; add --addr\n", uncompared)
		return nil
	}
	if unchecked != nil {
		err := fmt.Errorf("the key store is copied, but %s: %w", uncompared, unchecked)
		return exit.Advise(exit.WithCode(exit.Unknown, err), "run it again once the server answers; without a server's address, the command only copies")
	}
	if use.remembersCopies {
		if err := rememberVolume(cmd, status, to); err != nil {
			volume.Logger.Warn("the cluster could not record the copy's mount point, so a later run may not notice that its volume is not mounted", "err", err)
		}
	}
	e.KeyStore = to
	return withKeyStore(cmd.Context(), e, use.checkCopy)
}

// rememberVolume has the cluster record the mount point of a copy, if it has one.
func rememberVolume(cmd *cobra.Command, status *adminv1.GetStatusResponse, to string) error {
	point, err := emptytarget.MountPoint(to)
	if err != nil || point == "" {
		return err
	}
	ctx, a, done, err := connect.Admin(cmd)
	if err != nil {
		return err
	}
	copied := &adminv1.LastBackup{TimeMicros: status.GetNowMicros(), Target: to, Incarnation: status.GetIncarnation(), MountPoint: point}
	err = a.RecordBackup(ctx, &adminv1.RecordBackupRequest{ClusterId: status.GetClusterId(), Backup: copied, OfKeys: true})
	return errors.Join(err, done())
}

// checkCopy fails if a copy of the key store lacks a key that the server needed.
func (use keysInUse) checkCopy(ctx context.Context, copied *keystore.Store) error {
	lacks := func(what string) error {
		return exit.Advise(exit.WithCode(exit.Unknown, errors.New("both the key store and its copy lack "+what)),
			"keep all earlier copies; wpd key backup --key-store COPY --to KEY_STORE restores keys from one")
	}
	if id := use.server.GetClusterKey(); id != "" && !holdsClusterKey(copied, id) {
		return lacks("the cluster key " + id + ", with which the server encrypts")
	}
	infos, err := copied.Survey(ctx, slices.Collect(maps.Keys(use.logs)))
	for _, info := range infos {
		if info.State == keystore.StateMissing {
			return lacks(fmt.Sprintf("the key %s of log %s", info.ID, notice.KeyUsersText(use.logs[info.ID])))
		}
	}
	return err
}

func copyKeys(cmd *cobra.Command, e node.EncryptionConfig, to string) error {
	return withKeyStore(cmd.Context(), e, func(ctx context.Context, store *keystore.Store) (err error) {
		target, err := drivers.Open(ctx, to, blobstore.Options{})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, target.Close()) }()
		r, err := store.Backup(ctx, target)
		if err != nil {
			return err
		}
		err = output.Result(cmd, r, func(w io.Writer, ink output.Ink) error {
			return output.Fields(w, ink, [][2]string{
				{"copy", target.URL()},
				{"copied", fmt.Sprintf("%d of %s", r.Copied, output.Plural(r.Keys, "key"))},
				{"deleted", output.Plural(r.Erased, "erased key")},
			})
		})
		for _, master := range r.KeptMasters {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: the master key %s still opens %s, because a cluster uses that key store; only wpd key rotate there removes it\n", master, target.URL())
		}
		if err == nil && len(r.Damaged) > 0 {
			err = fmt.Errorf("%s cannot be unwrapped; the copy has all others", output.Plural(len(r.Damaged), "key"))
			return exit.Advise(exit.WithCode(exit.Unknown, err), "wpd key status names them; wpd key backup from an earlier copy to the key store repairs them")
		}
		return err
	})
}

// withKeyStore opens the key store for reading.
func withKeyStore(ctx context.Context, e node.EncryptionConfig, f func(context.Context, *keystore.Store) error) error {
	store, done, err := connect.OpenKeyStore(ctx, e, true)
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, store), done())
}
