package reading

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// copyBytesMax bounds a chunk of several batches that the stream has to copy. Unlike stored batches,
// copies are not shared with other readers, and never cached.
const copyBytesMax = 256 << 10

// fill puts batches of st.have, which take size bytes, into a chunk. Encrypted batches are decrypted, and fewer
// may then arrive: see decrypt. Clients check that a batch is of the log that they read, so the batches that
// a fork shares with its source are copied and stamped anew.
func (st *stream) fill(ctx context.Context, c *api.Chunk, stored []fragment.Batch, size int) (err error) {
	from, memory := st.have.from, st.r.Memory
	encrypted := !from.key.IsZero()
	forked := from.log != st.l.id
	copies := encrypted || forked
	if !copies && memory.Frees() {
		c.Batches = stored
		c.Private = st.have.private
		return nil
	}
	if copies && (memory.Frees() || memory.Borrows()) {
		c.Buffer = api.NewReadBuffer(size)
	}
	if memory.Borrows() {
		st.lent = c.Buffer
	}
	c.Batches = append(c.Buffer.Batches(len(stored)), stored...)
	buf := c.Buffer.Bytes()
	if encrypted {
		if buf == nil {
			buf = make([]byte, size)
		}
		c.Batches, err = st.decrypt(ctx, c.Batches, buf)
	} else if forked {
		for i, b := range stored {
			c.Batches[i] = b.CopyInto(buf, from.log, st.l.id)
			buf = buf[min(b.Len(), len(buf)):]
		}
	}
	return err
}

// takeBack takes the memory of the last chunk, if that was only borrowed.
func (st *stream) takeBack() { st.lent.Free() }
