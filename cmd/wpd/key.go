package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/auth/certs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/dirurl"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/keys"
	"github.com/wpd-io/wpd/internal/keys/keystore"
	_ "github.com/wpd-io/wpd/internal/keys/services" // for --master-key-url
	"github.com/wpd-io/wpd/node"
)

func newKeyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Manage the keys of encrypted logs",
		Long: `Each encrypted log has a key of its own in the key store, and the master key unlocks
the key store. Losing either loses those logs. These commands work on the key store
itself, so they need the same key flags as wpd serve. They never print a key.`,
		Example: `  wpd key generate master.key
  export WPD_KEY_STORE=s3://our-wal-keys WPD_MASTER_KEY_FILE=master.key
  wpd key status
  wpd key backup --to /mnt/backup/keys`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newKeyGenerateCommand(), newKeyStatusCommand(), newKeyRotateCommand(), newKeyBackupCommand(), newKeyEraseCommand())
	return cmd
}

func newKeyGenerateCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "generate FILE",
		Short: "Write a new master key to a file",
		Long: `Write 32 random bytes in base64, for --master-key-file. The file gets the mode 0600, and
is never overwritten. Keep a copy in a safe place, apart from the key store.`,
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
			return output.Result(cmd, madeFiles{Files: []string{path}}, func(w io.Writer, _ output.Ink) error {
				_, err := fmt.Fprintf(w, "wrote %s; keep a copy, because encrypted logs cannot be read without it\n", path)
				return err
			})
		},
	}
}

// neededKeys is connect.KeysOf for a command that cannot do without.
func neededKeys(cmd *cobra.Command) (node.EncryptionConfig, error) {
	e, err := connect.KeysOf(cmd)
	if err == nil && e.KeyStore == "" {
		err = exit.Usagef(cmd, "no key store: give --key-store, and --master-key-file or --master-key-url, as to wpd serve")
	}
	return e, err
}

func newKeyRotateCommand() *cobra.Command {
	var file, url string
	var keepOld bool
	cmd := &cobra.Command{
		Use:   "rotate --new-master-key-file FILE | --new-master-key-url URL",
		Short: "Change the master key",
		Long: `Make a new master key unlock the key store, and then remove all others. No entry and no
log's key is rewritten. Running nodes go on, but need the new key at their next start.

So that a node can restart at any moment, rotate with --keep-old first. Then change the
nodes' settings, and run the command again without it. An interrupted rotation leaves a
key store that works: run the same command again.`,
		Example: `  wpd key generate new.key
  wpd key rotate --key-store s3://our-wal-keys --master-key-file old.key --new-master-key-file new.key --keep-old
  wpd key rotate --new-master-key-url 'awskms://alias/wpd?region=eu-central-1'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return rotateKey(cmd, file, url, keepOld) },
	}
	connect.AddKeyFlags(cmd)
	cmd.Flags().StringVar(&file, "new-master-key-file", "", "file with the new master key")
	cmd.Flags().StringVar(&url, "new-master-key-url", "", "new master key in a key service")
	cmd.Flags().BoolVar(&keepOld, "keep-old", false, "let the earlier master keys work too")
	return cmd
}

func rotateKey(cmd *cobra.Command, file, url string, keepOld bool) (err error) {
	if (file == "") == (url == "") {
		return exit.Usagef(cmd, "want either --new-master-key-file or --new-master-key-url")
	}
	e, err := neededKeys(cmd)
	if err != nil {
		return err
	}
	ctx := cmd.Context()
	to, err := connect.OpenMaster(ctx, file, url)
	if err != nil {
		return err
	}
	defer to.Close() //nolint:errcheck // nothing is under way
	store, done, err := connect.OpenKeyStore(ctx, e, false)
	if errors.Is(err, keys.ErrWrongMaster) { // an earlier run may have removed the old key already
		e.MasterKeyFile, e.MasterKeyURL = file, url
		if s, d, again := connect.OpenKeyStore(ctx, e, false); again == nil {
			store, done, err = s, d, nil
		}
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	if err := store.Rotate(ctx, to, keepOld); errors.Is(err, keystore.ErrConcurrent) {
		return exit.Advise(exit.WithCode(exit.Conflict, err), "wpd key status shows which master keys work now")
	} else if errors.Is(err, keystore.ErrUnfinished) {
		return exit.Advise(exit.WithCode(exit.Unknown, err), "keep both master keys, and run the same command again")
	} else if err != nil {
		return err
	}
	masters, err := store.Masters(ctx)
	if err != nil {
		return exit.WithCode(exit.Unknown, fmt.Errorf("the master key is changed, but: %w", err))
	}
	result := struct {
		Masters []keystore.MasterInfo `json:"master_keys"`
	}{masters}
	return output.Result(cmd, result, func(w io.Writer, ink output.Ink) error {
		next := "give every node the new master key before its next start, and run wpd key backup again"
		if keepOld {
			next = "give every node the new master key, then run this command without --keep-old"
		}
		return output.Fields(w, ink, append(masterFields(masters), [2]string{"next", next}))
	})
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
nothing else. The exit code is 6 if some keys are damaged and were left out.`,
		Example: `  wpd key backup --key-store s3://our-wal-keys --master-key-file master.key --to /mnt/backup/keys`,
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return backUpKeys(cmd, to) },
	}
	connect.AddKeyFlags(cmd)
	cmd.Flags().StringVar(&to, "to", "", "where the copy goes: a directory, or file:///path, s3://, gs://, azblob://")
	return cmd
}

func backUpKeys(cmd *cobra.Command, to string) (err error) {
	if to == "" || strings.HasPrefix(to, "mem:") {
		return exit.Usagef(cmd, "--to wants a directory or a bucket URL: a new one, or an earlier copy")
	}
	if to, err = dirurl.Parse(to); err != nil {
		return exit.UsageError(cmd, err)
	}
	e, err := neededKeys(cmd)
	if err != nil {
		return err
	}
	if keystore.Overlap(e.KeyStore, to) {
		return exit.Usagef(cmd, "%s and the key store overlap; a copy needs a place of its own", blobstore.Redact(to))
	}
	if err := keystore.CheckOutsideBuckets(to); err != nil {
		return err
	}
	return withKeyStore(cmd.Context(), e, func(ctx context.Context, store *keystore.Store) (err error) {
		target, err := blobstore.Open(ctx, to, blobstore.Options{})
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
