package verifycmd

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// decrypted is what became of an encrypted batch.
type decrypted struct {
	plain fragment.Batch
	err   error
}

// readable returns a batch as it has entries, or why they cannot be shown.
func (s inspectedSlice) readable(x fragment.ExaminedBatch) (fragment.Batch, error) {
	if d, ok := s.decrypted[x.Offset]; ok {
		return d.plain, d.err
	}
	return x.Batch, nil
}

var errNoKeyFlags = errors.New("encrypted; --key-store and a master key show the entries")

// decrypt prepares the entries of encrypted batches. An object holds many logs, so a key that
// cannot be had is returned as keyErr, for after the others' entries. An erased key is no failure.
func (in *inspection) decrypt(cmd *cobra.Command) (keyErr, err error) {
	store, done, err := connect.OfflineKeys(cmd.Context(), cmd)
	if err != nil {
		return nil, err
	}
	var d fragment.Decrypter
	one := func(b fragment.Batch, log fragment.LogID) (fragment.Batch, error) {
		switch {
		case store == nil:
			return fragment.Batch{}, errNoKeyFlags
		case log == 0:
			return fragment.Batch{}, errors.New("encrypted, and its log is not known")
		}
		key, err := store.Key(cmd.Context(), keys.ID(b.KeyID()))
		var secret []byte
		if err == nil {
			secret, err = key.SecretOf(b.KeyVersion())
		}
		if err != nil {
			if !errors.Is(err, keys.ErrErased) {
				keyErr = cmp.Or(keyErr, err)
			}
			return fragment.Batch{}, err
		}
		plain, err := d.Decrypt(nil, b, log, secret)
		if err != nil {
			in.err = cmp.Or(in.err, fmt.Errorf("log %d, LSN %d: %w", log, b.From(), err))
		}
		return plain, err
	}
	for i := range in.batches {
		s := &in.batches[i]
		s.decrypted = make(map[int]decrypted)
		for _, x := range s.batches {
			if x.Batch.Len() > 0 && x.Batch.Encrypted() {
				plain, err := one(x.Batch, s.log)
				s.decrypted[x.Offset] = decrypted{plain, err}
			}
		}
	}
	return keyErr, done()
}
