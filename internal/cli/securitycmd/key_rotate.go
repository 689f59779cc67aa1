package securitycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// rotation is one run of wpd key rotate.
type rotation struct {
	file, url            string // of the new master key
	keepOld, newDataKeys bool
}

// rotationResult is what wpd key rotate prints.
type rotationResult struct {
	Masters []keystore.MasterInfo `json:"master_keys"`
	// Unchanged says that the new master key, in this version, was the only one before too.
	Unchanged   bool `json:"unchanged"`
	NewDataKeys bool `json:"new_data_keys"`
}

func newKeyRotateCommand() *cobra.Command {
	var r rotation
	cmd := &cobra.Command{
		Use:   "rotate --new-master-key-file FILE | --new-master-key-url URL",
		Short: "Change the master key",
		Long: `Make a new master key unlock the key store, and then remove all others. No entry and no
log's key is rewritten. Running nodes go on, but need the new key at their next start.

So that a node can restart at any moment, rotate with --keep-old first. Then change the
nodes' settings, and run the command again without it. An interrupted rotation leaves a
key store that works: run the same command again.

The old master key and an old copy of the key store still read all entries, also later
ones. If the master key has leaked, add --new-data-keys. The cluster and all its logs then
get new keys for what is appended from now on. That needs a server, and this command
must reach every node. Back up the keys afterwards.

The command is refused if the server is of a copy of the cluster that owns the key store.
If no server of the owner answers, it asks before it removes a master key, and without a
terminal it needs --yes.`,
		Example: `  wpd key generate new.key
  wpd key rotate --key-store s3://our-wal-keys --master-key-file old.key --new-master-key-file new.key --keep-old
  wpd key rotate --new-master-key-url 'awskms://alias/wpd?region=eu-central-1'
  wpd key rotate --new-master-key-file new.key --new-data-keys`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return r.run(cmd) },
	}
	connect.AddServerFlags(cmd)
	connect.AddKeyFlags(cmd)
	cmdline.AddYesFlag(cmd)
	cmd.Flags().StringVar(&r.file, "new-master-key-file", "", "file with the new master key")
	cmd.Flags().StringVar(&r.url, "new-master-key-url", "", "new master key in a key service")
	cmd.Flags().BoolVar(&r.keepOld, "keep-old", false, "let the earlier master keys work too")
	cmd.Flags().BoolVar(&r.newDataKeys, "new-data-keys", false, "encrypt later entries with keys that the earlier master keys do not open")
	return cmd
}

func (r *rotation) run(cmd *cobra.Command) (err error) {
	switch {
	case (r.file == "") == (r.url == ""):
		return exit.Usagef(cmd, "want either --new-master-key-file or --new-master-key-url")
	case r.keepOld && r.newDataKeys:
		return exit.Usagef(cmd, "--keep-old and --new-data-keys exclude each other: rotate with --keep-old, give every node the new master key, and then use --new-data-keys")
	}
	e, fromServer, err := neededKeys(cmd)
	if err != nil {
		return err
	}
	ctx, oldFile := cmd.Context(), e.MasterKeyFile
	to, err := connect.OpenMaster(ctx, r.file, r.url)
	if err != nil {
		return err
	}
	defer to.Close() //nolint:errcheck // nothing is under way
	store, done, err := connect.OpenKeyStore(ctx, e, false)
	if errors.Is(err, keys.ErrWrongMaster) { // an earlier run may have removed the old key already
		e.MasterKeyFile, e.MasterKeyURL = r.file, r.url
		if s, d, again := connect.OpenKeyStore(ctx, e, false); again == nil {
			store, done, err = s, d, nil
		}
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	before, err := store.Masters(ctx)
	if err != nil {
		return err
	}
	if r.newDataKeys {
		err = rotateDataKeys(cmd, store, to)
	} else if err = r.checkOwner(cmd, store); err == nil {
		err = store.Rotate(ctx, to, r.keepOld)
	}
	switch {
	case errors.Is(err, keystore.ErrConcurrent):
		return exit.Advise(exit.WithCode(exit.Conflict, err), "wpd key status shows which master keys work now")
	case errors.Is(err, keystore.ErrUnfinished):
		return exit.Advise(exit.WithCode(exit.Unknown, err), "keep both master keys, and run the same command again")
	case err != nil:
		return err
	}
	result := rotationResult{NewDataKeys: r.newDataKeys}
	if result.Masters, err = store.Masters(ctx); err != nil {
		return exit.WithCode(exit.Unknown, fmt.Errorf("the master key is changed, but: %w", err))
	}
	result.Unchanged = !slices.ContainsFunc(slices.Concat(before, result.Masters), func(m keystore.MasterInfo) bool { return m.String() != before[0].String() })
	return output.Result(cmd, result, func(w io.Writer, ink output.Ink) error {
		fields := append(masterFields(result.Masters), r.advice(result)...)
		if fromServer && !result.Unchanged {
			fields = append(fields, [2]string{"next", "the server reads its master key from " + oldFile + ": put the new one there"})
		}
		return output.Fields(w, ink, fields)
	})
}

// advice says what the rotation does not protect, and what the operator must do next.
func (r *rotation) advice(result rotationResult) (fields [][2]string) {
	say := func(name, text string) { fields = append(fields, [2]string{name, text}) }
	switch {
	case result.Unchanged && strings.HasPrefix(r.url, "azurekeyvault:"):
		say("warning", "the master key is as before, so do not disable it. To move to a newer version, name that in the URL")
	case result.Unchanged && strings.HasPrefix(r.url, "gcpkms:"):
		say("warning", "the master key and its version are as before, so do not disable it. To move to a newer version, add /cryptoKeyVersions/N to the URL")
	case result.Unchanged:
		say("warning", "the master key is as before, so do not disable or delete it. Every copy of it still opens the key store")
	case r.url != "":
		say("note", "the key store needs each master key above, in that version. Its copies need the old one until wpd key backup has updated them")
	}
	if r.newDataKeys {
		say("data keys", "new for every log. Earlier entries keep their keys, so the old master key and an old copy of the key store still read those")
		say("next", "run wpd key backup now: no earlier copy of the key store reads the new entries")
	} else {
		say("data keys", "unchanged, so the old master key and an old copy of the key store still read all entries, also later ones. If it has leaked, use --new-data-keys")
	}
	switch {
	case r.keepOld:
		say("next", "give every node the new master key, then run this command without --keep-old")
	case !result.Unchanged:
		say("next", "give every node the new master key before its next start, and run wpd key backup again")
	}
	return fields
}

// checkOwner keeps a drill from taking the master key away from the original. It asks the server that
// any other command would reach, and fails if that is of a copy. A rotation must also work while all
// nodes are down. So if no server of the owner answers, the operator must confirm it.
func (r *rotation) checkOwner(cmd *cobra.Command, store *keystore.Store) error {
	t, err := connect.TargetOf(cmd)
	var s *adminv1.GetKeyStoreResponse
	if err == nil {
		s, err = askAnyServer(cmd, t)
	}
	ctx := cmd.Context()
	switch {
	case err != nil && ctx.Err() != nil:
		return err
	case err != nil:
	case s.GetId() == store.ID().String():
		return refuseCopy(ctx, store, s)
	case s.GetLocked() != "":
		err = errors.New("the server has not opened a key store: " + s.GetLocked())
	default:
		err = errors.New("the server uses another key store")
	}
	owner, errOwner := store.Owner(ctx)
	if owner == nil || errOwner != nil { // an earlier release may have left no record
		return errOwner
	}
	whose := fmt.Sprintf("the key store belongs to the cluster on the bucket %s", owner.Bucket)
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s, and no server of that cluster has confirmed this rotation: %v\n", whose, err)
	if r.keepOld {
		return nil
	}
	return cmdline.Confirm(ctx, cmd, "The nodes of that cluster will start only with the new master key", "rotate")
}

// refuseCopy fails unless the cluster of a server, whose key store has the same id, owns this store.
func refuseCopy(ctx context.Context, store *keystore.Store, s *adminv1.GetKeyStoreResponse) error {
	if s.GetNotOwner() != "" {
		return notOwner(s)
	}
	owner, err := store.Owner(ctx)
	if err == nil && owner.Adoption() != s.GetAdoption() {
		return fmt.Errorf("%w: the server's cluster owns %s, and this is a copy of it with another owner", keystore.ErrOtherStore, s.GetUrl())
	}
	return err
}

func rotateDataKeys(cmd *cobra.Command, store *keystore.Store, to keystore.Master) error {
	t, err := connect.TargetOf(cmd)
	if err != nil {
		return err
	}
	ctx, a, done, err := connect.Admin(cmd)
	if err != nil {
		return err
	}
	defer done() //nolint:errcheck // nothing is under way
	s, err := serverKeyStore(ctx, a, store)
	switch {
	case err != nil:
		return err
	case s.GetLocked() != "":
		return fmt.Errorf("%w: the server has not opened its key store: %s", wpd.ErrUnavailable, s.GetLocked())
	}
	if err := refuseCopy(ctx, store, s); err != nil {
		return err
	}
	c, err := a.Cluster(ctx)
	if err != nil {
		return err
	}
	if c.GetFeatureLevel() < fsm.LevelKeyOwner { // a server of an earlier release would refuse only after the key store has changed
		return &wpd.LevelError{Need: fsm.LevelKeyOwner, Have: c.GetFeatureLevel()}
	}
	check := func(_ *client.Admin, s *adminv1.GetKeyStoreResponse) error {
		if !holdsClusterKey(store, s.GetClusterKey()) {
			return fmt.Errorf("%w: it uses the cluster key %s, which this key store and master key do not open", keystore.ErrOtherStore, s.GetClusterKey())
		}
		return nil
	}
	if err := eachKeyHolder(ctx, t, a, check); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return store.RotateDataKeys(ctx, to, func(ctx context.Context, seal func([]byte) ([]byte, error), write bool) error {
		return eachKeyHolder(ctx, t, a, func(node *client.Admin, s *adminv1.GetKeyStoreResponse) error {
			sealed, err := seal(s.GetPublicKey())
			if err != nil {
				return err
			}
			return node.AddClusterKey(ctx, &adminv1.AddClusterKeyRequest{SealedKey: sealed, Write: write})
		})
	})
}

// eachKeyHolder calls f for each node of a's cluster whose key store is open. The others hold no key
// yet, and will find the newest one in the key store.
func eachKeyHolder(ctx context.Context, t connect.Target, a *client.Admin, f func(*client.Admin, *adminv1.GetKeyStoreResponse) error) error {
	nodes, err := a.Nodes(ctx)
	if err != nil {
		return err
	}
	visit := func(t connect.Target) error {
		node, err := t.DialAdmin(ctx)
		if err != nil {
			return exit.Advise(err, "every node must get the new keys: start that one, or remove it with wpd cluster remove")
		}
		defer node.Close() //nolint:errcheck // nothing is under way
		s, err := node.KeyStore(ctx)
		if err != nil || s.GetLocked() != "" {
			return err
		}
		return f(node, s)
	}
	for _, n := range nodes {
		if len(nodes) > 1 { // a single node may not know the address at which it is reached
			t.Addrs = n.GetGrpcAddr()
		}
		if err := visit(t); err != nil {
			return fmt.Errorf("node %s: %w", n.GetNodeId(), err)
		}
	}
	return nil
}
