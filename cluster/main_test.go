package cluster

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

func TestMain(m *testing.M) {
	testenv.Prepare()
	goleak.VerifyTestMain(m)
}
