package keystore

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var update = flag.Bool("update", false, "write the golden files anew")

const goldenDir = "testdata/store"

// TestGolden reads a stored key store with Open and as docs/internals/format.md says, and checks that
// today's code encodes the same bytes.
func TestGolden(t *testing.T) {
	if *update {
		writeGolden(t)
	}
	p := readGolden(goldenDir)
	require.Len(t, p.Keys(""), 4)
	s, err := Open(t.Context(), p.bucket, master(7))
	require.NoError(t, err)
	id := must(keys.ParseID(filepath.Base(p.Keys("keys/")[0])))
	k, err := s.Get(t.Context(), id)
	require.NoError(t, err)
	_, err = s.Get(t.Context(), must(keys.ParseID(filepath.Base(p.Keys("erased/")[0]))))
	require.ErrorIs(t, err, keys.ErrErased)

	clusterKey := unwrap(bytes.Repeat([]byte{7}, 32), p.fields("master/"+s.ID().String()+"/0000000000000001").Wrapped, nil)
	require.Equal(t, s.ID().String(), hex.EncodeToString(must(hkdf.Key(sha256.New, clusterKey, nil, "wpd key id", 16))))
	require.Equal(t, k.Secret(), unwrap(clusterKey, p.fields("keys/"+id.String()).Wrapped, id[:]))

	for key, object := range map[string]any{rootKey: new(root), wrappingKey(s.ID(), 1): new(wrapping), keysPrefix + id.String(): new(logKey)} {
		data, _ := p.Object(key)
		require.NoError(t, decode(key, data, object))
		require.Equal(t, string(data), string(encode(object)))
		require.ErrorContains(t, decode(key, bytes.Replace(data, []byte(`"version":1`), []byte(`"version":3`), 1), object), "needs a newer wpd")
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
	p.save(t, goldenDir)
}

// TestGoldenLevel5 is TestGolden for a store with an owner and a second cluster key.
func TestGoldenLevel5(t *testing.T) {
	const dir = "testdata/store5"
	if *update {
		cryptotest.SetGlobalRandom(t, 1)
		p := newPlace()
		bubble.Test(t, func(t *testing.T) {
			node := startNode(t, newPlace(), p, original, true)
			require.NoError(t, node.unlocked().RotateDataKeys(t.Context(), master(7), deliverTo(node)))
			must(node.Create(t.Context(), "orders"))
		})
		p.save(t, dir)
	}
	p := readGolden(dir)
	s := must(Open(t.Context(), p.bucket, master(7)))
	require.True(t, must(s.owner(t.Context())).is(original))
	id := must(keys.ParseID(filepath.Base(p.Keys("keys/")[0])))
	version, secret := writing(must(s.Get(t.Context(), id)))

	w := p.fields("master/" + s.ID().String() + "/0000000000000002")
	second := unwrap(bytes.Repeat([]byte{7}, 32), w.Wrapped, nil)
	require.Equal(t, s.ID(), fingerprint(unwrap(second, w.Earlier, nil)))
	require.Equal(t, binary.LittleEndian.Uint32(must(hkdf.Key(sha256.New, second, nil, "wpd key id", 16))), version)
	stored := unwrap(second, p.fields("keys/"+id.String()).Wrapped, id[:])
	require.Equal(t, must(hkdf.Key(sha256.New, stored, second, "wpd key version", 32)), secret)

	for key, object := range map[string]any{ownerKey(1): new(Owner), wrappingKey(s.ID(), 2): new(wrapping), keysPrefix + id.String(): new(logKey)} {
		data, _ := p.Object(key)
		require.NoError(t, decode(key, data, object))
		require.Equal(t, string(data), string(encode(object)))
	}
}

func (p *place) fields(object string) (f struct{ Wrapped, Earlier []byte }) {
	data, _ := p.Object(object)
	must(0, json.Unmarshal(data, &f))
	return f
}

func unwrap(parent, wrapped, associated []byte) []byte {
	gcm := must(cipher.NewGCM(must(aes.NewCipher(must(hkdf.Key(sha256.New, parent, nil, "wpd key wrap", 32))))))
	return must(gcm.Open(nil, wrapped[:12], wrapped[12:], associated))
}

func readGolden(dir string) *place {
	p := newPlace()
	for _, pattern := range []string{"*.json", "*/*", "*/*/*"} {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern))
		for _, path := range paths {
			if data, err := os.ReadFile(path); err == nil { // not a directory
				p.Put(strings.TrimPrefix(filepath.ToSlash(path), dir+"/"), data)
			}
		}
	}
	return p
}

func (p *place) save(t *testing.T, dir string) {
	require.NoError(t, os.RemoveAll(dir))
	for _, key := range p.Keys("") {
		data, _ := p.Object(key)
		path := filepath.Join(dir, key)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, data, 0o644))
	}
}

// TestGoldenCopies fixes the names under which a copy is recorded. The objects have no other content.
func TestGoldenCopies(t *testing.T) {
	const copied, source = "01000000000000000000000000000000", "02000000000000000000000000000000"
	p := newPlace()
	s := p.open(t, master(7))
	require.NoError(t, s.RecordCopy(t.Context(), keys.ID{1}, []keys.ID{{2}}))
	require.Equal(t, []string{"copies/" + copied + "/from/" + source, "copies/" + source + "/to/" + copied}, p.Keys("copies/"))
	require.Equal(t, []keys.ID{{2}}, must(s.Sources(t.Context(), keys.ID{1})))
}
