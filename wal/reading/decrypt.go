package reading

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/encryption"
	"github.com/wpd-io/wpd/wal/visibility"
)

// origin identifies the log, the key and the chain under which the batches of a fetch were stored.
type origin struct {
	log   fragment.LogID
	key   fragment.KeyID // that they must be encrypted with; zero: they are not
	chain fragment.Epoch // 0: they are not uploaded
}

// decrypt replaces batches of st.have by decrypted copies in buf. It returns those
// before the first that fails authentication. If that is the first, it is reported as lost.
func (st *stream) decrypt(ctx context.Context, batches []fragment.Batch, buf []byte) ([]fragment.Batch, error) {
	from := st.have.from
	key, err := st.s.cfg.Keys.Get(ctx, st.l.id, st.l.name, from.key)
	if err != nil {
		return nil, err
	}
	for i, b := range batches {
		plain, err := visibility.Decrypt(&st.decrypter, buf, b, from.log, key)
		if err != nil && i > 0 {
			return batches[:i], nil // the next call reports it
		}
		if errors.Is(err, keys.ErrMissing) {
			return nil, encryption.Error(st.l.name, err)
		}
		if err != nil {
			return nil, st.lose(min(b.To(), st.have.row.End()), st.have.row.Object().Key(from.chain), err)
		}
		if buf = buf[plain.Len():]; from.log != st.l.id {
			plain.Stamp(fragment.Stamp{Log: st.l.id, Attachment: b.Attachment(), Epoch: b.Epoch(), From: b.From(), Time: b.Time()})
		}
		batches[i] = plain
	}
	return batches, nil
}
