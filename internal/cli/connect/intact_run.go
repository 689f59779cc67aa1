package connect

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment"
)

// AdviseIntactRun names the last run without damage in the advice for a data loss, if that was met in a run which had
// found damage. That run may have what no object of a later one has, such as the earlier base of a cleaned log.
// how ends the command line, after --at. Other errors, and nil, are returned as they are.
func AdviseIntactRun(ctx context.Context, err error, store segment.Store, run backup.RunInfo, how string) error {
	if err == nil {
		return nil
	}
	code, try := exit.Classify(err)
	if code != exit.DataLoss {
		return err
	}
	intact, found, listErr := backup.LastIntactRun(ctx, store, run)
	if listErr != nil {
		return errors.Join(err, fmt.Errorf("look for a run without damage: %w", listErr))
	}
	if !found {
		return err
	}
	return exit.Advise(err, fmt.Sprintf("the last run without damage may have these entries, and lacks the newer ones: --at %s%s. Otherwise: %s",
		intact.Time.Format(backup.TimeLayout), how, try))
}
