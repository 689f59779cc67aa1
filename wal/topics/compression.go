package topics

import (
	"cmp"

	"github.com/wpd-io/wpd/fragment"
)

// CompressionType is the key of Config.Settings that says how records are stored.
const CompressionType = "compression.type"

// Compression returns the value of compression.type, and the level for it. The name is empty for
// "producer". The level is 0 for a compression that has none.
func (c Config) Compression() (name string, level int) {
	name = c.Settings[CompressionType]
	if name == "" || name == "producer" {
		return "", 0
	}
	if name == "uncompressed" || name == "snappy" {
		return name, 0
	}
	s, err := SettingNamed("compression." + name + ".level")
	if err != nil { // only a later version can have stored this name
		return "", 0
	}
	return name, int(number(cmp.Or(c.Settings[s.Name], s.Default)))
}

// EntryCodec returns the codec for entries that no Kafka producer has written. It is the one of wpd
// that is closest to compression.type in speed and ratio.
func (c Config) EntryCodec() fragment.Codec {
	switch c.Settings[CompressionType] {
	case "snappy", "lz4":
		return fragment.CodecS2
	case "gzip", "zstd":
		return fragment.CodecZstd
	}
	return fragment.CodecNone
}
