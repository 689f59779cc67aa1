// Package encryption ties the keys of a keys.Store to the logs in the metadata. A key is stored
// before its log is proposed, and destroyed only after the log is gone. So whatever fails in
// between leaves a key without a log, never a log without its key.
package encryption

import (
	"cmp"
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
)

// storeTimeout bounds a call to the key store. It is below the patience of clients, so that they
// hear what is wrong.
const storeTimeout = 5 * time.Second

// Keys is the keys of a node's logs. Its errors are those of wal/api. Safe for concurrent use.
type Keys struct {
	Store   keys.Store
	Owned   keys.Owned // Store, if only one cluster may change that; otherwise nil
	Meta    *metadata.Client
	Default bool // every new log is encrypted
}

// Cached returns a key if that takes no waiting, and otherwise nil.
func (k *Keys) Cached(id fragment.KeyID) *keys.Key { return k.Store.Cached(keys.ID(id)) }

// Get returns a key of a log. Errors: api.ErrUnavailable, api.ErrKey, api.ErrDeleted.
func (k *Keys) Get(ctx context.Context, log fragment.LogID, name string, id fragment.KeyID) (*keys.Key, error) {
	if key := k.Cached(id); key != nil {
		return key, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	key, err := k.Store.Key(ctx, keys.ID(id))
	if errors.Is(err, keys.ErrMissing) { // it may have been erased with the log
		k.Meta.CatchUp(ctx)
		if _, deleted := k.Meta.Log(log); deleted != nil {
			return nil, deleted
		}
	}
	return key, Error(name, err)
}

// Error puts an error of a keys.Store into the words of the contract. It keeps only the text of
// the cause: what a store wraps, such as a missing file, must not read as a fact about the log.
func Error(log string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, keys.ErrErased):
		return fmt.Errorf("log %q: %w: %v", log, api.ErrErased, err)
	case errors.Is(err, keys.ErrNotOwner): // it wraps no cause, and tells callers that the refusal is final
		return fmt.Errorf("log %q: %w: %w", log, api.ErrKey, err)
	case needsOperator(err):
		return fmt.Errorf("log %q: %w: %v", log, api.ErrKey, err)
	}
	return fmt.Errorf("%w: the key of log %q: %v", api.ErrUnavailable, log, err)
}

// needsOperator reports whether an error of a keys.Store lasts until an operator acts.
func needsOperator(err error) bool {
	return errors.Is(err, keys.ErrMissing) || errors.Is(err, keys.ErrWrongMaster) || errors.Is(err, keys.ErrNoStore)
}

// checkOwner returns why the store would refuse to destroy a key.
func (k *Keys) checkOwner(ctx context.Context) error {
	if k.Owned == nil {
		return nil
	}
	return k.Owned.CheckOwner(ctx)
}

// Assign gives a new key to the log or topic that a command creates, if the caller or the node's
// default asks for encryption. With checkOnly, the key's id is made up. imported are the keys that the entries
// of an import have in its source.
func (k *Keys) Assign(ctx context.Context, c *fsmpb.Command, encrypt, checkOnly bool, imported ...fragment.KeyID) (fragment.KeyID, error) {
	if err := k.Meta.Writable(); err != nil {
		return fragment.KeyID{}, err
	}
	if !encrypt && !k.Default {
		return fragment.KeyID{}, nil
	}
	create := cmp.Or(c.GetCreateLog(), c.GetCreateTopic(), c.GetForkLog().GetCreate(), c.GetForkTopic().GetCreate(), c.GetCreateImport().GetCreate())
	id := keys.NewID()
	create.Config.KeyId = id[:]
	check := func() (err error) {
		k.Meta.View(func(s *fsm.State) { err = s.CheckCreation(c) })
		return metadata.Refusal(err)
	}
	err := check()
	if err != nil {
		k.Meta.CatchUp(ctx)
		err = check()
	}
	if err == nil {
		err = metadata.Refusal(k.Meta.CheckRoom(ctx, c))
	}
	if err != nil || checkOnly {
		return fragment.KeyID(id), err
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if id, err = k.create(ctx, create.GetName(), slices.Concat(imported, k.forkedKeys(c))); err != nil {
		return fragment.KeyID{}, Error(create.GetName(), err)
	}
	create.Config.KeyId = id[:]
	a, err := streams.ParseAttributes(create.Config.GetAttributes())
	if err != nil || a.Content == "" {
		return fragment.KeyID(id), err
	}
	key, err := k.Store.Key(ctx, id)
	if err == nil {
		a.Content, err = keyedDigest(key, a.Content)
		create.Config.Attributes = a.String()
	}
	return fragment.KeyID(id), Error(create.GetName(), err)
}

// Digest returns a digest of a log's content as its streams.Attributes keep it. Those are not
// encrypted, and a plain digest would confirm a guess of the content, even after an erasure.
func (k *Keys) Digest(ctx context.Context, log fragment.LogID, digest string) (string, error) {
	m, err := k.Meta.Log(log)
	if err != nil || m.Config.Key.IsZero() {
		return digest, err
	}
	key, err := k.Get(ctx, log, m.Name, m.Config.Key)
	if err != nil {
		return "", err
	}
	return keyedDigest(key, digest)
}

func keyedDigest(key *keys.Key, digest string) (string, error) {
	b, err := hkdf.Key(sha256.New, key.Secret(), nil, "wpd content"+digest, 16)
	return base64.RawURLEncoding.EncodeToString(b), err
}

// Erase destroys the key of a log once remove has deleted the log, or its whole topic. If remove is nil, it only
// returns what the erasure would be refused with.
func (k *Keys) Erase(ctx context.Context, log fragment.LogID, remove func() error) error {
	if err := k.Meta.Writable(); err != nil {
		return err
	}
	if err := k.Meta.Confirm(ctx); err != nil {
		return err
	}
	m, err := k.Meta.Log(log)
	if err != nil {
		return err
	}
	id := m.Config.Key
	if id.IsZero() {
		return fmt.Errorf("%w: log %q is not encrypted, so it has no key to destroy; it was not deleted", api.ErrInvalid, m.Name)
	}
	if fork := k.user(id, func(l *fsm.Log) bool { return l.Config.Key != id }); fork != nil {
		remedy := "trim it to its fork point"
		if len(fork.Snapshots) > 0 {
			remedy = "give it a snapshot of its own and " + remedy
		}
		return fmt.Errorf("%w: a fork (log %d) needs the key of log %q: delete the fork first, or %s", api.ErrInvalid, fork.ID, m.Name, remedy)
	}
	if other := k.user(id, func(l *fsm.Log) bool { return !fsm.Internal(l.Name) && topicID(l) != topicID(m) }); other != nil { // after a recovery
		return fmt.Errorf("%w: log %d has the same key as log %q: delete it first, without erasing it", api.ErrInvalid, other.ID, m.Name)
	}
	// A log whose key is gone already can be erased, for example after a recovery brought it back.
	checking, cancel := context.WithTimeout(ctx, storeTimeout)
	if _, err = k.Store.Key(checking, keys.ID(id)); err == nil || errors.Is(err, keys.ErrMissing) {
		err = k.checkOwner(checking)
	}
	cancel()
	if err != nil || remove == nil {
		return Error(m.Name, err)
	}

	err = remove()
	if err != nil && !errors.Is(err, api.ErrUncertain) && !errors.Is(err, api.ErrNotFound) {
		if _, gone := k.Meta.Log(log); gone == nil {
			return err
		}
	}
	// The caller cannot ask again for a log that is gone, so its leaving does not stop the rest.
	destroyed := make(chan error, 1)
	k.Meta.Tasks.Go(func() { destroyed <- k.EraseKey(k.Meta.Tasks.Context(), keys.ID(id)) })
	var failed error
	select {
	case failed = <-destroyed:
	case <-ctx.Done():
		failed = ctx.Err()
	case <-k.Meta.Tasks.Context().Done():
		failed = api.ErrClosed
	}
	if failed != nil {
		return fmt.Errorf("%w: log %q may be deleted, but its key may not be destroyed: %v. If the log is gone, finish with: wpd key erase %s",
			api.ErrUncertain, m.Name, errors.Join(err, failed), id)
	}
	if errors.Is(err, api.ErrNotFound) {
		return nil // another call deleted it
	}
	return err
}

// topicID is the same for all partitions of a topic. A single log is a topic of its own.
func topicID(l *fsm.Log) fragment.LogID { return cmp.Or(l.Config.Topic.ID, l.ID) }

// EraseKey implements keys.Eraser. Once no log and no item of the trash needs a key, none ever will: a fork
// takes its keys from one of those.
func (k *Keys) EraseKey(ctx context.Context, id keys.ID) error {
	if err := k.Meta.Writable(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, metadata.ProposeTimeout+storeTimeout)
	defer cancel()
	if err := k.Meta.Confirm(ctx); err != nil {
		return err
	}
	if err := k.purgeTrash(ctx, fragment.KeyID(id)); err != nil {
		return err
	}
	if l := k.user(fragment.KeyID(id), func(*fsm.Log) bool { return true }); l != nil {
		return fmt.Errorf("%w: log %d needs the key %s", api.ErrInvalid, l.ID, id)
	}
	switch err := k.Store.Destroy(ctx, id); {
	case errors.Is(err, keys.ErrNotOwner):
		return fmt.Errorf("%w: %w", api.ErrKey, err)
	case needsOperator(err):
		return fmt.Errorf("%w: %v", api.ErrKey, err)
	case err != nil:
		return fmt.Errorf("%w: destroy the key %s: %v", api.ErrUncertain, id, err)
	}
	k.logOtherKeys(ctx, id)
	return nil
}

// user returns a log that counts and needs a key; nil if there is none.
func (k *Keys) user(id fragment.KeyID, counts func(*fsm.Log) bool) (user *fsm.Log) {
	k.Meta.View(func(s *fsm.State) {
		for l := range fsm.LogsWithKey(s, id) {
			if counts(l) {
				user = l
				return
			}
		}
	})
	return user
}
