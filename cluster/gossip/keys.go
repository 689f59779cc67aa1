package gossip

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// keysEvery is how often the keyring is compared with the configured keys.
const keysEvery = time.Second

// Encryption configures memberlist's keyring. The zero value encrypts nothing.
type Encryption struct {
	Keys        func() [][]byte // the current keys; the first encrypts
	AcceptPlain bool
	SendPlain   bool
}

// encrypt gives conf a keyring, which follows the configured keys until Close.
func (g *Gossip) encrypt(conf *memberlist.Config) error {
	e := g.config.Encryption
	if e.Keys == nil {
		return nil
	}
	ring := new(memberlist.Keyring)
	if err := install(ring, e.Keys()); err != nil {
		return err
	}
	conf.Keyring, conf.GossipVerifyIncoming, conf.GossipVerifyOutgoing = ring, !e.AcceptPlain, !e.SendPlain
	go func() {
		for retry.Sleep(g.net.ctx, keysEvery) == nil {
			if err := install(ring, e.Keys()); err != nil {
				g.config.Logger.Warn("cannot change the gossip keys", "err", err)
			}
		}
	}()
	return nil
}

// install makes the ring hold exactly keys. The ring is never empty in between,
// which would turn encryption off.
func install(ring *memberlist.Keyring, keys [][]byte) error {
	if len(keys) == 0 {
		return errors.New("no gossip key")
	}
	for _, key := range keys {
		if err := ring.AddKey(key); err != nil {
			return err
		}
	}
	obsolete := func(key []byte) bool {
		return !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) })
	}
	if !slices.ContainsFunc(ring.GetKeys(), obsolete) {
		return ring.UseKey(keys[0])
	}
	// RemoveKey shifts the keys behind the removed one in place, while memberlist may
	// be decrypting with that slice. So the obsolete keys are moved to the end first,
	// and removed from there.
	for _, key := range slices.Backward(keys) {
		if err := ring.UseKey(key); err != nil {
			return err
		}
	}
	for _, key := range slices.Backward(ring.GetKeys()) {
		if !obsolete(key) {
			break
		}
		if err := ring.RemoveKey(key); err != nil {
			return err
		}
	}
	return nil
}
