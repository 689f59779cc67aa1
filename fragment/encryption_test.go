package fragment

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	testKeyID = KeyID([]byte("the id of a key!"))
	testKey   = []byte("thirty-two bytes of a secret key")
)

func encrypt(t testing.TB, log LogID, b Batch) Batch {
	e, err := NewEncrypter(log, testKeyID, 0, testKey)
	require.NoError(t, err)
	encrypted, err := e.Encrypt(b)
	require.NoError(t, err)
	return encrypted
}

// TestEncryptRoundTrip: a reader gets the very bytes that the producer sent, extensions included.
func TestEncryptRoundTrip(t *testing.T) {
	var d Decrypter
	for name, plain := range storedBatches(t) {
		before := slices.Clone(plain.Bytes())
		stored, rest, err := ReadBatch(encrypt(t, 4, plain).Bytes(), 4)
		require.NoError(t, err, name)
		require.Empty(t, rest)
		require.Equal(t, before, plain.Bytes(), "the producer may send it again")
		require.Equal(t, plain.Len()+EncryptionOverhead, stored.Len())
		require.Equal(t, testKeyID, stored.KeyID())
		require.NotContains(t, string(stored.Bytes()), "words")
		_, err = stored.Entries()
		require.ErrorIs(t, err, ErrEncrypted)
		_, err = new(Intake).Open(stored.Unstamped().Bytes(), Limits{})
		require.ErrorContains(t, err, "only a node")

		got, err := d.Decrypt(nil, stored, 4, testKey)
		require.NoError(t, err)
		require.Equal(t, before, got.Bytes(), name)
	}
}

// TestEncryptedForgeries: no change passes, even if the checksums are made to fit.
func TestEncryptedForgeries(t *testing.T) {
	plain := storedBatches(t)["extended"]
	stored := encrypt(t, 4, plain)
	var d Decrypter
	decrypted := 0
	b := slices.Clone(stored.Bytes())
	flip(b, 0, len(b), 1, func(bit int) {
		forged, _, err := SplitBatch(slices.Clone(b))
		if at := bit / 8; err != nil || at >= offBatchPayloadSum && at < offBatchLSN {
			return
		}
		forged.setChecksums(4)
		_, err = d.Decrypt(nil, forged, 4, testKey)
		require.ErrorIs(t, err, ErrAuthentication, "bit %d", bit)
		decrypted++
	})
	require.Greater(t, decrypted, 8*(len(b)-40))

	moved := stored.CopyFor(4, 5)
	require.NoError(t, moved.Verify(5))
	_, err := d.Decrypt(nil, moved, 5, testKey)
	require.ErrorIs(t, err, ErrAuthentication, "another log with the same key, as the partitions of a topic have")
	_, err = d.Decrypt(nil, stored, 4, bytes.ToUpper(testKey))
	require.ErrorIs(t, err, ErrAuthentication, "another key")
	_, err = d.Decrypt(nil, plain, 4, testKey)
	require.ErrorIs(t, err, ErrAuthentication, "a batch in plain text")
	_, err = d.Decrypt(nil, stored, 4, testKey)
	require.NoError(t, err)
}

// TestRetryToken: another node recognizes a batch that comes again, and no other.
func TestRetryToken(t *testing.T) {
	batches := storedBatches(t)
	first, second := encrypt(t, 4, batches["none"]), encrypt(t, 4, batches["none"])
	require.NotEqual(t, first.PayloadChecksum(), second.PayloadChecksum())
	var state ProducerState
	state.Remember(first)
	e, err := NewEncrypter(4, testKeyID, 0, testKey)
	require.NoError(t, err)
	require.Equal(t, state.Batches[0].Sum, e.RetryToken(batches["none"].Unstamped()))
	require.NotEqual(t, state.Batches[0].Sum, e.RetryToken(batches["s2"]))
	require.NotEqual(t, state.Batches[0].Sum, batches["none"].PayloadChecksum())
	require.Zero(t, e.RetryToken(makeBatch(t, BatchMeta{}, item{data: []byte("over HTTP")})))
}

func TestEncrypterChangesSalt(t *testing.T) {
	plain := storedBatches(t)["none"]
	e, err := NewEncrypter(4, testKeyID, 0, testKey)
	require.NoError(t, err)
	var d Decrypter
	var salts []string
	for i := range 3 {
		if i == 1 {
			e.left = 1
		}
		b, err := e.Encrypt(plain)
		require.NoError(t, err)
		_, err = d.Decrypt(nil, b, 4, testKey)
		require.NoError(t, err)
		salts = append(salts, string(b.b[offBatchSalt:offBatchRetryToken]))
	}
	require.Equal(t, salts[0], salts[1])
	require.NotEqual(t, salts[1], salts[2])
}

// TestEncryptLargest: a batch at the limit may grow past it.
func TestEncryptLargest(t *testing.T) {
	builder := BatchBuilder{Limits: Limits{EntryBytesMax: EntryBytesMax}}
	require.NoError(t, builder.Add(nil, make([]byte, EntryBytesMax)))
	require.NoError(t, builder.Add(nil, make([]byte, BatchBytesMax-builder.Len()-3)))
	plain := builder.Finish(BatchMeta{})
	require.Equal(t, BatchBytesMax, plain.Len())
	plain.Stamp(Stamp{Log: 4, From: 1})
	stored, _, err := ReadBatch(encrypt(t, 4, plain).Bytes(), 4)
	require.NoError(t, err)
	got, err := new(Decrypter).Decrypt(nil, stored, 4, testKey)
	require.NoError(t, err)
	require.True(t, bytes.Equal(plain.Bytes(), got.Bytes()))
}

// TestGoldenEncrypted: the golden fragment decrypts to the batches that it was made of. Its salt
// and nonces are random, so -update keeps a file that exists.
func TestGoldenEncrypted(t *testing.T) {
	const path = "testdata/encrypted.hex"
	plain := goldenBatches(t)[1]
	if _, err := os.Stat(path); *update && err != nil {
		var b Builder
		for _, batch := range plain {
			b.Add(1, encrypt(t, 1, batch), 0)
		}
		d := &Directory{Attached: []Attached{{Log: 1, Attachment: 11, Name: "orders", First: 1, Trim: 1, Key: testKeyID}}}
		b.Layout(d)
		require.NoError(t, os.WriteFile(path, hexLines(object(b.Freeze(goldenHead(KindFragment, 3), d).Object)), 0o644))
	}
	f, err := Decode(readHex(t, path))
	require.NoError(t, err)
	require.Equal(t, testKeyID, f.Directory.Attached[0].Key)
	require.Len(t, f.Batches[0], len(plain))
	e, err := NewEncrypter(1, testKeyID, 0, testKey)
	require.NoError(t, err)
	for i, stored := range f.Batches[0] {
		got, err := new(Decrypter).Decrypt(nil, stored, 1, testKey)
		require.NoError(t, err)
		require.Equal(t, plain[i].Bytes(), got.Bytes())
		require.Equal(t, e.RetryToken(plain[i]), stored.retrySum())
	}
}

// TestGoldenKeyVersion: a batch names the version of its key, and that is authenticated. As above,
// -update keeps a file that exists.
func TestGoldenKeyVersion(t *testing.T) {
	const path, version = "testdata/encrypted_version.hex", 0x0a0b0c0d
	plain := storedBatches(t)["extended"]
	if _, err := os.Stat(path); *update && err != nil {
		e, err := NewEncrypter(4, testKeyID, version, testKey)
		require.NoError(t, err)
		stored, err := e.Encrypt(plain)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, hexLines(stored.Bytes()), 0o644))
	}
	stored, _, err := ReadBatch(readHex(t, path), 4)
	require.NoError(t, err)
	require.Equal(t, testKeyID, stored.KeyID())
	require.EqualValues(t, version, stored.KeyVersion())
	require.Zero(t, encrypt(t, 4, plain).KeyVersion())
	got, err := new(Decrypter).Decrypt(nil, stored, 4, testKey)
	require.NoError(t, err)
	require.Equal(t, plain.Bytes(), got.Bytes())

	stored.b[batchHeaderLen] = extensionEncrypted
	_, err = new(Decrypter).Decrypt(nil, stored, 4, testKey)
	require.ErrorIs(t, err, ErrAuthentication)
}
