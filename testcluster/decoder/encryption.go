package decoder

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// Keys returns the 32 bytes of the key with an id, or nil if it has no such key. The later
// cluster keys of the key store may follow, 32 bytes each.
type Keys func(id [16]byte) []byte

// keyIDs reads the section that adds keys to attach records.
func (o *Object) keyIDs(c *cursor) {
	id := func() (id [16]byte) {
		b := c.bytes()
		must(len(b) == 0 || len(b) == len(id), "a key id of %d bytes", len(b))
		copy(id[:], b)
		return id
	}
	sparse(c, o.Attached, func(a *Attached) {
		a.Key = id()
		must(a.Key != [16]byte{}, "an encrypted log without a key id")
		if a.Fork != nil {
			for range a.Fork.Shared {
				a.Fork.SharedKeys = append(a.Fork.SharedKeys, id())
			}
		}
	})
}

// encrypted reports whether a batch with that header is.
func encrypted(header []byte) bool {
	return len(header) == 144 && (header[104] == 0x81 || header[104] == 0x82) && header[105] == 38
}

// keyVersion returns the version of a log's key that an encrypted batch names, given what Keys returned.
func keyVersion(batch, keys []byte) []byte {
	if batch[104] == 0x81 {
		return keys[:32]
	}
	for cluster := range slices.Chunk(keys[32:], 32) {
		id, err := hkdf.Key(sha256.New, cluster, nil, "wpd key id", 16)
		must(err == nil, "derive an id: %v", err)
		if u32(id) == u32(batch[122:]) {
			key, err := hkdf.Key(sha256.New, keys[:32], cluster, "wpd key version", 32)
			must(err == nil, "derive a version: %v", err)
			return key
		}
	}
	must(false, "no cluster key begins with %x", batch[122:126])
	return nil
}

// decrypt returns the producer's extensions and entries of an encrypted batch of a log.
func decrypt(batch []byte, log uint64, key []byte) (extensions, entries []byte) {
	salt, plainHeader := batch[122:138], int(u16(batch[142:]))
	derive := func(salt []byte, purpose string) cipher.Block {
		derived, err := hkdf.Key(sha256.New, key, salt, string(binary.LittleEndian.AppendUint64([]byte(purpose), log)), 32)
		must(err == nil, "derive a key: %v", err)
		block, err := aes.NewCipher(derived)
		must(err == nil, "AES: %v", err)
		return block
	}
	gcm, err := cipher.NewGCM(derive(salt, "wpd batch"))
	must(err == nil, "GCM: %v", err)
	associated := slices.Clone(batch[:144])
	clear(associated[16:24])
	plain, err := gcm.Open(nil, batch[144:156], batch[156:], associated)
	must(err == nil, "a batch fails authentication")
	extensions, entries = plain[:plainHeader-104], plain[plainHeader-104:]

	var token [16]byte
	if u64(batch[64:]) != 0 {
		prefix := slices.Clone(batch[:16])
		binary.LittleEndian.PutUint32(prefix[8:], uint32(104+len(plain)))
		binary.LittleEndian.PutUint16(prefix[12:], uint16(plainHeader))
		binary.LittleEndian.PutUint32(token[:], crc(entries, prefix, batch[56:104], extensions))
		copy(token[8:], batch[80:88])
		derive(nil, "wpd retry").Encrypt(token[:], token[:])
	}
	must(u32(token[:]) == u32(batch[138:]), "retry token")
	return extensions, entries
}
