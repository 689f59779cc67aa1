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
		taken  bool // a successor opens the log
	}{
		"named":                    {option: wpd.ProducerID("p")},
		"exclusive":                {option: wpd.Exclusive()},
		"exclusive, in the backup": {option: wpd.Exclusive(), known: true},
		"exclusive, taken":         {option: wpd.Exclusive(), taken: true},
	} {
		t.Run(name, func(t *testing.T) {
			inRestoring(t, func(r *restoring) {
				r.backUp()
				w := r.writer(c.option)
				if c.known {
					r.backUp()
				}
				put(r.T, w, "2", "3")
				r.restore()
				if c.taken {
					log, err := r.proc.Node.Client().Log(r.Context(), "a")
					require.NoError(r, err)
					_, err = log.Writer(r.Context(), wpd.Exclusive())
					require.NoError(r, err)
				}
				require.ErrorAs(r, w.Confirm(r.Context()), new(*wpd.DataLossError))
				<-w.Done()
			})
		})
	}
}
