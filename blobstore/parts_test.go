package blobstore

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"
)

func TestPartsReader(t *testing.T) {
	for _, parts := range [][][]byte{
		nil, {nil}, {nil, nil}, {[]byte("abc")}, {[]byte("ab"), nil, []byte("c"), []byte("defgh"), nil},
	} {
		want := bytes.Join(parts, nil)
		if err := iotest.TestReader(&partsReader{parts: parts, size: Size(parts)}, want); err != nil {
			t.Errorf("%q: %v", parts, err)
		}
		r := &partsReader{parts: parts, size: Size(parts)}
		for from := range int64(len(want) + 2) {
			if _, err := r.Seek(from, io.SeekStart); err != nil {
				t.Fatal(err)
			}
			var got bytes.Buffer
			n, err := r.WriteTo(&got)
			if rest := want[min(from, int64(len(want))):]; err != nil || !bytes.Equal(got.Bytes(), rest) || n != int64(len(rest)) {
				t.Errorf("%q from %d: %q, %d, %v; want %q", parts, from, &got, n, err, rest)
			}
		}
	}
}
