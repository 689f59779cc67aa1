package testcluster

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// What memberlist has begun to probe outlives it by a second or a few.
func TestMain(m *testing.M) {
	testenv.Prepare()
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probe"))
}
