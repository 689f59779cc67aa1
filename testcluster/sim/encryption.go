package sim

import "context"

// The keys of Result.Space for encryption.
const (
	encryptedLogs = "encrypted logs"
	erasedLogs    = "erased logs"
)

// encryptsAll reports whether the nodes encrypt every new log and topic. With the other seeds, only
// some of the caller's own logs are encrypted.
func (w *world) encryptsAll() bool { return w.seed%3 != 0 }

// countEncrypted checks that all logs are encrypted if the seed says so.
func (w *world) countEncrypted(ctx context.Context) {
	for info, err := range w.Client().Logs(ctx, "") {
		if err != nil {
			w.Errorf("list the logs: %v", err)
		} else if w.encryptsAll() && !info.Config.Encrypt {
			w.Errorf("log %s is not encrypted", info.Name)
		} else if info.Config.Encrypt {
			w.did(encryptedLogs, 1)
		}
	}
}
