package mirrorcmd

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/mirror/batches"
)

func TestLargeBatchIsOverALimit(t *testing.T) {
	code, _ := exit.Classify(explainPartial(batches.ErrTooLarge))
	assert.Equal(t, exit.Limit, code)
}
