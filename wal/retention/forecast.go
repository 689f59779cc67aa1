package retention

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// Forecast returns the first LSN that a pass would keep now, if a log had the limits and holds of l.
// metLoss says that the answer depends on lost entries, whose times and sizes are unknown. level is for the log's tail.
func Forecast(ctx context.Context, logs Logs, l *fsm.Log, level api.Level) (first fragment.LSN, metLoss bool, err error) {
	t := &trimmer{logs: logs, log: l, level: level, now: fragment.Micros(time.Now().UnixMicro())}
	if age := l.Config.RetentionAge; age > 0 {
		t.cutoff = max(t.now-age, 0)
	}
	first, err = t.point(ctx)
	return first, t.metLoss, err
}
