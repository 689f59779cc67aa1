package fragment

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
)

// The layout of an encrypted batch; docs/internals/format/batches.md, "Encrypted batches".
const (
	extensionEncrypted = 0x81
	// extensionVersioned has the same layout, but the salt begins with the version of the key.
	extensionVersioned = 0x82

	offBatchKeyID       = batchHeaderLen + 2
	offBatchSalt        = offBatchKeyID + len(KeyID{})
	offBatchRetryToken  = offBatchSalt + saltLen
	offBatchPlainHeader = offBatchRetryToken + 4
	encryptedHeaderLen  = offBatchPlainHeader + 2

	keyLen         = 32
	saltLen        = 16
	nonceAndTagLen = 12 + 16

	// EncryptionOverhead is how many bytes encryption adds to a batch.
	EncryptionOverhead = encryptedHeaderLen - batchHeaderLen + nonceAndTagLen

	// storedBatchBytesMax bounds a batch in an object, and storedKafkaBytesMax one with CodecKafka.
	storedBatchBytesMax = BatchBytesMax + EncryptionOverhead
	storedKafkaBytesMax = KafkaBytesMax + batchBytesSlack + EncryptionOverhead

	// saltBytesMax is how much is encrypted with one salt. That is fewer than 2^30 batches, and
	// random nonces are good for 2^32.
	saltBytesMax = 128 << 30
)

var (
	// ErrEncrypted: the entries of a batch were asked for before it was decrypted.
	ErrEncrypted = errors.New("the batch is encrypted")
	// ErrAuthentication: a batch has valid checksums, but was not encrypted as it is, for this
	// log and with this key. Is ErrCorrupt too.
	ErrAuthentication = fmt.Errorf("%w: the batch fails authentication", ErrCorrupt)
)

// KeyID names the key of an encrypted log. The zero KeyID means that there is none.
type KeyID [16]byte

// IsZero reports whether the id names no key.
func (k KeyID) IsZero() bool { return k == KeyID{} }

// String returns 32 hexadecimal digits, or "" for the zero KeyID.
func (k KeyID) String() string {
	if k.IsZero() {
		return ""
	}
	return hex.EncodeToString(k[:])
}

// isEncrypted reports whether a whole header has the extension for encryption, and no other.
func isEncrypted(header []byte) bool {
	return len(header) == encryptedHeaderLen && (header[batchHeaderLen] == extensionEncrypted || header[batchHeaderLen] == extensionVersioned) &&
		int(header[batchHeaderLen+1]) == encryptedHeaderLen-offBatchKeyID
}

// Encrypted reports whether the batch needs a Decrypter before its entries can be read.
func (b Batch) Encrypted() bool { return isEncrypted(b.header()) }

// KeyID names the key that the batch is encrypted with; zero if it is not encrypted.
func (b Batch) KeyID() KeyID {
	if !b.Encrypted() {
		return KeyID{}
	}
	return KeyID(b.b[offBatchKeyID:])
}

// KeyVersion names the version of the key that the batch is encrypted with. It is 0 for a log's
// key as it was created, and for a batch that is not encrypted.
func (b Batch) KeyVersion() uint32 {
	if !b.Encrypted() || b.b[batchHeaderLen] != extensionVersioned {
		return 0
	}
	return le.Uint32(b.b[offBatchSalt:])
}

// retrySum is what a producer's state remembers of a stored batch, to recognize it when it comes again.
func (b Batch) retrySum() uint32 {
	if b.Encrypted() {
		return le.Uint32(b.b[offBatchRetryToken:])
	}
	return b.PayloadChecksum()
}

// plainLengths returns the lengths of header and batch before encryption.
func plainLengths(header []byte) (headerLen, length int) {
	length = int(le.Uint32(header[offBatchLength:]))
	if !isEncrypted(header) {
		return len(header), length
	}
	return int(le.Uint16(header[offBatchPlainHeader:])), length - EncryptionOverhead
}

// deriveCipher returns AES-256 under a key of its own for one purpose and one log.
func deriveCipher(key, salt []byte, purpose string, log LogID) (cipher.Block, error) {
	if len(key) != keyLen {
		return nil, fmt.Errorf("a key of %d bytes, want %d", len(key), keyLen)
	}
	derived, err := hkdf.Key(sha256.New, key, salt, string(le.AppendUint64([]byte(purpose), uint64(log))), keyLen)
	if err != nil {
		return nil, err
	}
	return aes.NewCipher(derived)
}

func batchCipher(key, salt []byte, log LogID) (cipher.AEAD, error) {
	block, err := deriveCipher(key, salt, "wpd batch", log)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Encrypter encrypts the batches of one log. Not safe for concurrent use.
type Encrypter struct {
	log     LogID
	id      KeyID
	version uint32
	key     []byte
	tokens  cipher.Block
	block   [aes.BlockSize]byte // scratch

	salt [saltLen]byte
	aead cipher.AEAD // for salt
	left int64       // bytes until the next salt
}

// NewEncrypter returns an Encrypter for a version of a key. The key has 32 bytes, and the Encrypter keeps it.
func NewEncrypter(log LogID, id KeyID, version uint32, key []byte) (*Encrypter, error) {
	tokens, err := deriveCipher(key, nil, "wpd retry", log)
	if err != nil {
		return nil, err
	}
	return &Encrypter{log: log, id: id, version: version, key: key, tokens: tokens}, nil
}

// RetryToken returns what StoredBatch.Sum is once the batch is encrypted and stored. It is a keyed
// function of the payload checksum, which itself would give away short entries.
func (e *Encrypter) RetryToken(b Batch) uint32 {
	if b.Producer() == 0 {
		return 0 // nothing compares it, and it would show which batches are equal
	}
	le.PutUint64(e.block[:], uint64(b.PayloadChecksum()))
	le.PutUint64(e.block[8:], b.FirstSeq())
	e.tokens.Encrypt(e.block[:], e.block[:])
	return le.Uint32(e.block[:])
}

// Encrypt returns an encrypted copy of a stamped batch. The stamps are authenticated with the
// rest of the header, so the copy cannot be stamped again.
func (e *Encrypter) Encrypt(b Batch) (_ Batch, err error) {
	if e.left <= 0 {
		rand.Read(e.salt[:])
		if e.version != 0 {
			le.PutUint32(e.salt[:], e.version)
		}
		if e.aead, err = batchCipher(e.key, e.salt[:], e.log); err != nil {
			return Batch{}, err
		}
		e.left = saltBytesMax
	}
	length := b.Len() + EncryptionOverhead
	e.left -= int64(length)

	header := make([]byte, encryptedHeaderLen, length)
	copy(header, b.b[:batchHeaderLen])
	le.PutUint32(header[offBatchLength:], uint32(length))
	le.PutUint16(header[offBatchHeaderLen:], uint16(encryptedHeaderLen))
	clear(header[offBatchPayloadSum:offBatchLSN])
	header[batchHeaderLen], header[batchHeaderLen+1] = extensionEncrypted, byte(encryptedHeaderLen-offBatchKeyID)
	if e.version != 0 {
		header[batchHeaderLen] = extensionVersioned
	}
	copy(header[offBatchKeyID:], e.id[:])
	copy(header[offBatchSalt:], e.salt[:])
	le.PutUint32(header[offBatchRetryToken:], e.RetryToken(b))
	le.PutUint16(header[offBatchPlainHeader:], uint16(b.headerLen()))

	encrypted := Batch{e.aead.Seal(header, nil, b.b[batchHeaderLen:], header)}
	encrypted.setChecksums(e.log)
	return encrypted, nil
}

func (b Batch) setChecksums(log LogID) {
	le.PutUint32(b.b[offBatchPayloadSum:], payloadSum(b.b, b.headerLen()))
	le.PutUint32(b.b[offBatchStampSum:], b.stampSum(log))
}

// Decrypter decrypts batches of any logs. It keeps the cipher of the last one, which is usually that
// of the next. The zero value is ready. Not safe for concurrent use.
type Decrypter struct {
	log    LogID
	key    [keyLen]byte
	aead   cipher.AEAD
	header [encryptedHeaderLen]byte // of the last batch, as associated data
}

// Decrypt returns the batch as it was before Encrypt. log is the log that stored it, which for an
// entry that a fork shares is not the fork. The result uses the capacity of buf if that holds
// b.Len() - EncryptionOverhead bytes. Errors: ErrAuthentication, also if b is not encrypted.
func (d *Decrypter) Decrypt(buf []byte, b Batch, log LogID, key []byte) (_ Batch, err error) {
	if !b.Encrypted() {
		return Batch{}, fmt.Errorf("%w: it is not encrypted", ErrAuthentication)
	}
	salt := b.b[offBatchSalt:offBatchRetryToken]
	if d.aead == nil || d.log != log || !slices.Equal(d.key[:], key) || !slices.Equal(d.header[offBatchSalt:offBatchRetryToken], salt) {
		if d.aead, err = batchCipher(key, salt, log); err != nil {
			return Batch{}, err
		}
		d.log, d.key = log, [keyLen]byte(key)
	}
	copy(d.header[:], b.b)
	clear(d.header[offBatchPayloadSum:offBatchLSN])

	headerLen, length := plainLengths(d.header[:])
	buf = append(slices.Grow(buf[:0], length), b.b[:batchHeaderLen]...)
	if buf, err = d.aead.Open(buf, nil, b.b[encryptedHeaderLen:], d.header[:]); err != nil {
		return Batch{}, fmt.Errorf("%w: it was changed, or is of another log", ErrAuthentication)
	}
	le.PutUint32(buf[offBatchLength:], uint32(length))
	le.PutUint16(buf[offBatchHeaderLen:], uint16(headerLen))
	plain := Batch{buf[:length:length]}
	plain.setChecksums(log)
	return plain, nil
}

// The keys section adds to the attach records, as the streams section does.

const attachedKeyMin = 2 + len(KeyID{})

func hasKey(a Attached) bool { return !a.Key.IsZero() }

func (d *Directory) appendKeys(dst []byte) []byte {
	return appendSparse(dst, d.Attached, hasKey, func(dst []byte, a Attached) []byte {
		dst = appendKeyID(dst, a.Key)
		for _, x := range a.Fork.From(0) {
			dst = appendKeyID(dst, x.Key)
		}
		return dst
	})
}

func appendKeyID(dst []byte, k KeyID) []byte {
	if k.IsZero() {
		return append(dst, 0)
	}
	return appendBytes(dst, k[:])
}

func (d *Directory) decodeKeys(c *cursor) {
	decodeSparse(c, d.Attached, attachedKeyMin, func(a *Attached) {
		if a.Key = c.keyID(); a.Key.IsZero() {
			c.fail("keys: log %d has no key id", a.Log)
		}
		for i := range a.Fork.From(0) {
			a.Fork.Shared[i].Key = c.keyID()
		}
	})
	if !slices.ContainsFunc(d.Attached, hasKey) {
		c.fail("an empty section")
	}
}

func (c *cursor) keyID() (k KeyID) {
	b := c.bytes(len(k))
	if copy(k[:], b); len(b) > 0 && (len(b) < len(k) || k.IsZero()) {
		c.fail("keys: %x is no key id", b)
	}
	return k
}
