package node_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestIdleWriterLearnsOfARestore(t *testing.T) {
	for name, c := range map[string]struct {
		option wpd.WriterOption
		known  bool // the backup has the writer's open
	}{
		"named":                    {option: wpd.ProducerID("p")},
		"exclusive":                {option: wpd.Exclusive()},
		"exclusive, in the backup": {option: wpd.Exclusive(), known: true},
	} {
		t.Run(name, func(t *testing.T) {
			inRestoring(t, func(r *restoring) {
				r.backUp()
				w := r.writer(c.option)
				if c.known {
					r.backUp()
				}
				put(r.T, w, "2", "3")
				w.Done()
				r.restore()
				require.ErrorAs(r, w.Confirm(r.Context()), new(*wpd.DataLossError))
				<-w.Done()
			})
		})
	}
}
