package securitycmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/trash"
)

// KeyStatus is the result of wpd key status.
type KeyStatus struct {
	KeyStore string                `json:"key_store"`
	ID       keys.ID               `json:"id"`
	Masters  []keystore.MasterInfo `json:"master_keys"`
	Keys     []KeyUse              `json:"keys"`
	Problems int                   `json:"problems"`
	// WithLogs is false if no server was asked, so that the keys have no logs.
	WithLogs bool `json:"with_logs"`
	// ClusterKeys are oldest first. Each rotation with new data keys has added one.
	ClusterKeys []keys.ID `json:"cluster_keys"`
	NotOwner    string    `json:"not_owner,omitempty"`     // why the server's cluster may not change the store
	Locked      string    `json:"server_locked,omitempty"` // why the server has not opened it
}

// KeyUse is a key in a [KeyStatus].
type KeyUse struct {
	keystore.KeyInfo
	Logs []string `json:"logs,omitempty"` // that need the key
}

func newKeyStatusCommand() *cobra.Command {
	var all, storeOnly bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Check that every log's key can be unwrapped",
		Long: `Ask a server which keys its logs need, and unwrap each from the key store. Running nodes
hold their keys in memory, so this finds a loss that they would notice only after a restart.

The command lists the keys with a problem, and then exits with code 3. It counts the keys
that no log uses: those of logs that were deleted without --erase, and have left the trash.
--all lists these too.`,
		Example: `  wpd key status --key-store s3://our-wal-keys --master-key-file master.key
  wpd key status --all
  wpd key status --store-only --key-store /mnt/backup/keys`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return showKeyStatus(cmd, all, storeOnly) },
	}
	connect.AddServerFlags(cmd)
	connect.AddKeyFlags(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "list every key")
	cmd.Flags().BoolVar(&storeOnly, "store-only", false, "ask no server, and check only the keys that are stored")
	return cmd
}

// keysInUse is what a server says of a key store. It is zero if none was asked.
type keysInUse struct {
	remembersCopies bool // the cluster's feature level has fsm.KeyCopies

	admin  *client.Admin
	server *adminv1.GetKeyStoreResponse // may be nil: see serverKeyStore
	logs   map[keys.ID][]string         // that need each key, by its current metadata; those in the trash come last
	trash  map[keys.ID]int              // how many of them are items of the trash
}

// withKeysInUse calls f with the key store, and with what a server says of it.
func withKeysInUse(cmd *cobra.Command, e node.EncryptionConfig, f func(context.Context, *keystore.Store, keysInUse) error) error {
	return withKeyStore(cmd.Context(), e, func(_ context.Context, store *keystore.Store) error {
		ctx, a, done, err := connect.Admin(cmd)
		if err != nil {
			return err
		}
		defer done() //nolint:errcheck // nothing is under way
		server, err := serverKeyStore(ctx, a, store)
		if err != nil {
			return err
		}
		var snapshot bytes.Buffer
		if err := a.SaveSnapshot(ctx, &snapshot); err != nil && !errors.As(err, new(*api.IncompleteError)) {
			return err
		}
		state, err := fsm.Restore(&snapshot, nil)
		if err != nil {
			return exit.Advise(fmt.Errorf("read the server's metadata: %v", err), "use the cluster's version of wpd")
		}
		use := keysInUse{admin: a, server: server}
		use.remembersCopies = state.Proposable(fsm.NewRecordKeyCopy(fsm.LastBackup{}, 0)) == nil
		use.find(state)
		return f(ctx, store, use)
	})
}

// find fills in who needs each key.
func (use *keysInUse) find(state *fsm.State) {
	use.logs = make(map[keys.ID][]string)
	use.trash = make(map[keys.ID]int)
	for l := range state.Logs("") {
		if _, isData := fsm.SnapshotOwner(l.Name); isData || fsm.IsBase(l.Name) {
			continue // the log or the item of the trash that it belongs to has its key too
		}
		for _, id := range l.Keys() {
			use.logs[keys.ID(id)] = append(use.logs[keys.ID(id)], l.Name)
		}
	}
	for item := range state.Trash() {
		for _, id := range item.Keys() {
			use.logs[keys.ID(id)] = append(use.logs[keys.ID(id)], item.Name()+trash.Mark)
			use.trash[keys.ID(id)]++
		}
	}
}

func showKeyStatus(cmd *cobra.Command, all, storeOnly bool) error {
	if storeOnly && cmd.Flags().Changed("addr") {
		return exit.Usagef(cmd, "--store-only and --addr exclude each other")
	}
	e, _, err := neededKeys(cmd)
	if err != nil {
		return err
	}
	show := func(ctx context.Context, store *keystore.Store, use keysInUse) (err error) {
		logs := use.logs
		s := KeyStatus{KeyStore: blobstore.Redact(e.KeyStore), ID: store.ID(), Keys: []KeyUse{}, WithLogs: !storeOnly}
		s.ClusterKeys = store.ClusterKeys()
		s.NotOwner = use.server.GetNotOwner()
		s.Locked = use.server.GetLocked()
		if s.Masters, err = store.Masters(ctx); err != nil {
			return err
		}
		infos, err := store.Survey(ctx, slices.Collect(maps.Keys(logs)))
		if err != nil {
			return err
		}
		for _, info := range infos {
			if s.Keys = append(s.Keys, KeyUse{info, logs[info.ID]}); info.State != keystore.StateOK {
				s.Problems++
			}
		}
		slices.SortStableFunc(s.Keys, func(a, b KeyUse) int { return cmp.Or(cmp.Compare(a.Log, b.Log), a.Created.Compare(b.Created)) })
		err = output.Result(cmd, s, func(w io.Writer, ink output.Ink) error { return s.print(w, ink, all) })
		if id := use.server.GetClusterKey(); err == nil && id != "" && !holdsClusterKey(store, id) {
			return fmt.Errorf("%w: the server encrypts with the cluster key %s, which this key store and master key do not open", keys.ErrMissing, id)
		}
		if err != nil || s.Problems == 0 {
			return err
		}
		return exit.Advise(exit.WithCode(exit.NotFound, fmt.Errorf("%s cannot be used", output.Plural(s.Problems, "key"))),
			"missing or damaged: wpd key backup --key-store COPY --to KEY_STORE restores it. erasing: the nodes delete it within ten minutes, or wpd key erase ID at once. erased: delete its logs")
	}
	if !storeOnly {
		return withKeysInUse(cmd, e, show)
	}
	return withKeyStore(cmd.Context(), e, func(ctx context.Context, store *keystore.Store) error { return show(ctx, store, keysInUse{}) })
}

func holdsClusterKey(store *keystore.Store, id string) bool {
	return slices.ContainsFunc(store.ClusterKeys(), func(have keys.ID) bool { return have.String() == id })
}

func (s *KeyStatus) print(w io.Writer, ink output.Ink, all bool) error {
	var rows [][]string
	unused := 0
	for _, k := range s.Keys {
		if len(k.Logs) == 0 {
			unused++
		}
		state, created := k.State, "-"
		if state != keystore.StateOK {
			state = ink.Red(state)
		} else if !all {
			continue
		}
		if !k.Created.IsZero() {
			created = k.Created.Format(time.RFC3339)
		}
		// The key store's label is not checked like a log's name.
		rows = append(rows, []string{k.ID.String(), state, created, cmp.Or(strings.Trim(strconv.Quote(k.Log), `"`), "-"), notice.KeyUsersText(k.Logs)})
	}
	if len(rows) > 0 {
		columns := []output.Column{{Title: "KEY", Left: true}, {Title: "STATE", Left: true}, {Title: "CREATED", Left: true}, {Title: "FOR", Left: true}, {Title: "USED BY", Left: true}}
		if !s.WithLogs {
			columns = columns[:4]
			for i := range rows {
				rows[i] = rows[i][:4]
			}
		}
		if err := output.Table(w, ink, columns, rows); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	count := fmt.Sprintf("%d of %d can be unwrapped", len(s.Keys)-s.Problems, len(s.Keys))
	if s.NotOwner != "" && unused > 0 {
		count += fmt.Sprintf("; %d that this cluster does not use, but another may", unused)
	} else if s.WithLogs && unused > 0 {
		count += fmt.Sprintf("; %d used by no log", unused)
	}
	fields := [][2]string{{"key store", s.KeyStore}, {"id", s.ID.String()}}
	if n := len(s.ClusterKeys); n > 1 {
		fields = append(fields, [2]string{"data keys", fmt.Sprintf("renewed %s; the newest cluster key is %s", output.Plural(n-1, "time"), s.ClusterKeys[n-1])})
	}
	if s.NotOwner != "" {
		fields = append(fields, [2]string{"owner", ink.Red(s.NotOwner)})
	}
	if s.Locked != "" {
		fields = append(fields, [2]string{"locked", ink.Red("the server has no key: " + s.Locked)})
	}
	return output.Fields(w, ink, append(append(fields, masterFields(s.Masters)...), [2]string{"keys", count}))
}

func masterFields(masters []keystore.MasterInfo) (fields [][2]string) {
	for _, m := range masters {
		fields = append(fields, [2]string{"master key", m.String() + ", since " + m.Since.Format(time.RFC3339)})
	}
	return fields
}

func newKeyEraseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "erase ID",
		Short: "Destroy the key of a log that is deleted already",
		Long: `Destroy a key for good, so that its entries cannot be read from any backup. This erases a
log that was deleted without --erase, and finishes an erasure that was interrupted.
wpd key status --all shows the ids. A server destroys the key, and records that in its
audit log. A key that a log or a fork still uses is refused, and so is any key if the
server's cluster does not own the key store. Items of the trash that need the key are
purged. At a terminal, the command asks first.

A restore or a fork stores entries under another key. The command names such keys, and does
not destroy them. It also names them for a key that is erased already.`,
		Example: `  wpd key erase 7b7c831d1c902015740489ea15542638`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := keys.ParseID(args[0])
			if err != nil {
				return exit.Advise(exit.WithCode(exit.Usage, err), "wpd key status --all shows the ids; to erase a log by its name: wpd log delete LOG --erase")
			}
			e, _, err := neededKeys(cmd)
			if err != nil {
				return err
			}
			return withKeysInUse(cmd, e, func(ctx context.Context, store *keystore.Store, use keysInUse) error {
				return eraseKey(ctx, cmd, store, use, id)
			})
		},
	}
	connect.AddServerFlags(cmd)
	connect.AddKeyFlags(cmd)
	cmdline.AddYesFlag(cmd)
	return cmd
}

// erasedKey is the result of wpd key erase.
type erasedKey struct {
	keystore.KeyInfo
	PurgedItems int `json:"purged_items,omitempty"` // of the trash
	warn.Unerased
}

func eraseKey(ctx context.Context, cmd *cobra.Command, store *keystore.Store, use keysInUse, id keys.ID) error {
	if use.server.GetNotOwner() != "" {
		return notOwner(use.server)
	}
	items := use.trash[id]
	if logs := use.logs[id][:len(use.logs[id])-items]; len(logs) > 0 {
		return exit.Advise(exit.WithCode(exit.Conflict, fmt.Errorf("key %s is used by log %s", id, notice.KeyUsersText(logs))), "wpd log delete LOG --erase")
	}
	info, err := store.Describe(ctx, id)
	if err != nil {
		return err
	}
	if info.State == keystore.StateMissing {
		return exit.Advise(exit.WithCode(exit.NotFound, fmt.Errorf("the key store has no key %s", id)), "wpd key status --all")
	}
	unerased := use.otherKeys(ctx, store, id)
	for _, line := range unerased.Lines() {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", line)
	}
	// Scripts may call the command without --yes, so only a terminal is asked.
	if output.IsTerminalInput(cmd.InOrStdin()) && output.IsTerminal(cmd.ErrOrStderr()) && info.State != keystore.StateErased {
		what := fmt.Sprintf("This erases the deleted log %q%s", info.Log, unerased.Effect("it"))
		if items > 0 {
			what += ". It also purges " + output.Plural(items, "item") + " of the trash"
		}
		if err := cmdline.Confirm(ctx, cmd, what, "erase"); err != nil {
			return err
		}
	}
	if err := use.admin.EraseKey(ctx, fragment.KeyID(id)); errors.Is(err, wpd.ErrUncertain) {
		return exit.Advise(err, "run the command again")
	} else if err != nil {
		return err
	}
	info.State = keystore.StateErased
	return output.Result(cmd, erasedKey{info, items, unerased}, func(w io.Writer, _ output.Ink) error {
		text := fmt.Sprintf("erased key %s; copies of the key store keep it until the next wpd key backup to them%s\n", id, unerased.Remainder())
		if items > 0 {
			text += "purged " + output.Plural(items, "item") + " of the trash that needed it\n"
		}
		_, err := io.WriteString(w, text)
		return err
	})
}

// otherKeys returns the keys that may read the entries of a key too.
func (use keysInUse) otherKeys(ctx context.Context, store *keystore.Store, id keys.ID) (u warn.Unerased) {
	others, err := store.OtherKeys(ctx, id)
	if err != nil {
		u.Unknown = err.Error()
	}
	for _, k := range others {
		if logs := use.logs[k.ID]; len(logs) > use.trash[k.ID] {
			k.InUse = true
			k.UsedBy, _ = fsm.SplitPartition(logs[0])
			for _, l := range logs { // forks need the key too
				if name, _ := fsm.SplitPartition(l); name == k.Log {
					k.UsedBy = name
				}
			}
		}
		u.OtherKeys = append(u.OtherKeys, k)
	}
	return u
}
