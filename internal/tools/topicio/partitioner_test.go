package topicio

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Kafka's Java client gives these hashes. The lengths leave each possible rest after the blocks of four bytes.
func TestMurmur2IsKafkas(t *testing.T) {
	for key, want := range map[string]int32{
		"":                           275646681,
		"21":                         -973932308,
		"abc":                        479470107,
		"kafka":                      -798503068,
		"foobar":                     -790332482,
		"a-little-bit-long-string":   -985981536,
		"a-little-bit-longer-string": -1486304829,
	} {
		require.Equal(t, want, int32(murmur2([]byte(key))), "%q", key)
	}
}

// The clients differ in what they do with the top bit of a hash.
func TestPartitionOfAKey(t *testing.T) {
	for _, c := range []struct {
		hash Hash
		key  string
		want int // of 1,000
	}{
		{Murmur2, "abc", 107},     // 479470107
		{Murmur2, "foobar", 166},  // -790332482, which is 1357151166 without its top bit
		{CRC32, "123456789", 262}, // 3421780262, unsigned
		{FNV1a, "a", 76},          // -468965076, without its sign
		{FNV1a, "foobar", 576},    // -1080231576
	} {
		p := Partitioner{Hash: c.hash, Sticky: 1}
		require.Equal(t, c.want, p.Choose([]byte(c.key), 1, 1000), "%+v", c)
	}
}

func TestRecordsWithoutAKeyChangePartitionEvery16KiB(t *testing.T) {
	p := Partitioner{Sticky: 5}
	require.Equal(t, 2, p.Choose(nil, 16<<10-1, 3))
	require.Equal(t, 681, p.Choose([]byte{}, 1<<20, 1000), "an empty key is hashed, and does not count")
	require.Equal(t, 2, p.Choose(nil, 0, 3))
	require.Equal(t, 0, p.Choose(nil, 1, 3), "an empty record counts as a byte")
	require.Equal(t, 0, p.Choose(nil, 1, 3))
}

func TestParseHash(t *testing.T) {
	for name, want := range map[string]Hash{
		"murmur2": Murmur2, "murmur2_random": Murmur2,
		"crc32": CRC32, "consistent": CRC32, "consistent_random": CRC32,
		"fnv1a": FNV1a, "fnv1a_random": FNV1a,
	} {
		got, err := ParseHash(name)
		require.NoError(t, err)
		require.Equal(t, want, got, name)
	}
	_, err := ParseHash("random")
	require.ErrorContains(t, err, "want murmur2")
}
