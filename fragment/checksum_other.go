//go:build !amd64 || purego

package fragment

import "hash/crc32"

func checksumAdd(sum uint32, p []byte) uint32 { return crc32.Update(sum, castagnoli, p) }
