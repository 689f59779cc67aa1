package backup

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// The JSON objects of a copy end with a member that has the checksum of all bytes before it. Earlier releases
// ignore that member.
const (
	checksumStart  = `,"checksum":"`
	checksumFormat = checksumStart + "%08x\"}\n"
)

// encodeChecked returns a struct as a line of JSON with a checksum.
func encodeChecked(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	b = bytes.TrimSuffix(b, []byte("}"))
	return fmt.Appendf(b, checksumFormat, fragment.Checksum(b)), nil
}

func hasChecksum(b []byte) bool { return bytes.Contains(b, []byte(checksumStart)) }

// verifyChecksum returns a *fragment.CorruptError if the checksum of an object is wrong or absent.
func verifyChecksum(key string, b []byte) error {
	i := bytes.LastIndex(b, []byte(checksumStart))
	if i < 0 {
		return &fragment.CorruptError{Object: key, Reason: "it has no checksum"}
	}
	if string(b[i:]) != fmt.Sprintf(checksumFormat, fragment.Checksum(b[:i])) {
		return &fragment.CorruptError{Object: key, Reason: "its checksum does not match"}
	}
	return nil
}
