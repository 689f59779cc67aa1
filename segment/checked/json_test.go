package checked

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

type claim struct{ Stateless, Conversion bool }

func TestNoChangedByteClearsAFlag(t *testing.T) {
	intact := []byte(`{"version":1,"stateless":true,"conversion":true}` + "\n")
	for i := range intact {
		for b := range 256 {
			data := bytes.Clone(intact)
			data[i] = byte(b)
			var c claim
			err := unmarshal(data, &c)
			_, anyRecord := decodeRecord[struct{}]("key", data, int64(len(data)), nil)
			require.Equal(t, err == nil, anyRecord == nil, "%q", data)
			if err == nil {
				require.Equal(t, claim{true, true}, c, "%q", data)
			}
		}
	}
}

func TestFieldsOfLaterReleasesAreIgnored(t *testing.T) {
	var c claim
	require.NoError(t, unmarshal([]byte(`{"stateless":true,"state":1,"stateless_since":2,"":3,"version":1}`), &c))
	require.Equal(t, claim{Stateless: true}, c)
}
