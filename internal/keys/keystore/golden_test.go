package keystore

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/keys"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var update = flag.Bool("update", false, "write the golden files anew")

const goldenDir = "testdata/store"

// TestGolden reads a stored key store with Open and as docs/format.md says, and checks that
// today's code encodes the same bytes.
func TestGolden(t *testing.T) {
	if *update {
		writeGolden(t)
	}
	p := newPlace()
	for _, pattern := range []string{"*.json", "*/*", "*/*/*"} {
		paths, _ := filepath.Glob(filepath.Join(goldenDir, pattern))
		for _, path := range paths {
			if data, err := os.ReadFile(path); err == nil { // not a directory
				p.Put(strings.TrimPrefix(filepath.ToSlash(path), goldenDir+"/"), data)
			}
		}
	}
	require.Len(t, p.Keys(""), 4)
	s, err := Open(t.Context(), p.bucket, master(7))
	require.NoError(t, err)
	id := must(keys.ParseID(filepath.Base(p.Keys("keys/")[0])))
	k, err := s.Get(t.Context(), id)
	require.NoError(t, err)
	_, err = s.Get(t.Context(), must(keys.ParseID(filepath.Base(p.Keys("erased/")[0]))))
	require.ErrorIs(t, err, keys.ErrErased)

	unwrap := func(parent []byte, object string, associated []byte) []byte {
		var fields struct{ Wrapped []byte }
		data, _ := p.Object(object)
		require.NoError(t, json.Unmarshal(data, &fields))
		gcm := must(cipher.NewGCM(must(aes.NewCipher(must(hkdf.Key(sha256.New, parent, nil, "wpd key wrap", 32))))))
		return must(gcm.Open(nil, fields.Wrapped[:12], fields.Wrapped[12:], associated))
	}
	clusterKey := unwrap(bytes.Repeat([]byte{7}, 32), "master/"+s.ID().String()+"/0000000000000001", nil)
	require.Equal(t, s.ID().String(), hex.EncodeToString(must(hkdf.Key(sha256.New, clusterKey, nil, "wpd key id", 16))))
	require.Equal(t, k.Secret(), unwrap(clusterKey, "keys/"+id.String(), id[:]))

	for key, object := range map[string]any{rootKey: new(root), wrappingKey(s.ID(), 1): new(wrapping), keysPrefix + id.String(): new(logKey)} {
		data, _ := p.Object(key)
		require.NoError(t, decode(key, data, object))
		require.Equal(t, string(data), string(encode(object)))
		require.ErrorContains(t, decode(key, bytes.Replace(data, []byte(`"version":1`), []byte(`"version":2`), 1), object), "needs a newer wpd")
	}
}

func writeGolden(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	p := newPlace()
	bubble.Test(t, func(t *testing.T) {
		s := p.open(t, master(7))
		create(t, s, "orders")
		require.NoError(t, s.Destroy(t.Context(), create(t, s, "erased").ID()))
	})
	require.NoError(t, os.RemoveAll(goldenDir))
	for _, key := range p.Keys("") {
		data, _ := p.Object(key)
		path := filepath.Join(goldenDir, key)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, data, 0o644))
	}
}
