// Package changelog writes the node's log lines about deletions, changes of settings, operators' trims and restores.
// A line names the caller and has the old values, so that an operator can find and reverse a mistake.
//
// Each function takes the outcome of the call. A call that was refused or had no effect gets no line, and one
// whose outcome is unknown gets a line that says so. No limit on messages applies: each line stands for a
// command of the metadata or an entry of a shard, which costs more than the line.
package changelog

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

type originKey struct{}

// origin is where a call came from.
type origin struct{ frontEnd, peer string }

// WithOrigin notes the front end and the client's address. A call without them is one of the program that embeds the node.
func WithOrigin(ctx context.Context, frontEnd, peer string) context.Context {
	return context.WithValue(ctx, originKey{}, origin{frontEnd, peer})
}

// Caller returns the attributes that say who has made a call. They are named as in the audit log.
func Caller(ctx context.Context) []any {
	from, remote := ctx.Value(originKey{}).(origin)
	if !remote {
		return []any{"via", "embedded"}
	}
	who := auth.From(ctx).Describe("")
	return []any{"via", from.frontEnd, "who", who.Name, "credential", who.Kind, "peer", from.peer}
}

func write(ctx context.Context, logger *slog.Logger, message string, caller []any, outcome error, attrs ...any) {
	uncertain := errors.Is(outcome, api.ErrUncertain)
	if logger == nil || outcome != nil && !uncertain {
		return
	}
	attrs = append(attrs, caller...)
	if uncertain {
		attrs = append(attrs, "outcome", "unknown", "err", outcome)
	}
	logger.InfoContext(ctx, message, attrs...)
}

// Deleted logs the deletion of a log.
func Deleted(ctx context.Context, logger *slog.Logger, log api.LogInfo, outcome error) {
	deleted(ctx, logger, log, Caller(ctx), outcome)
}

// Expired is Deleted for a stream whose time is over. The client whose request has noticed that is not the cause.
func Expired(ctx context.Context, logger *slog.Logger, log api.LogInfo, outcome error) {
	deleted(ctx, logger, log, []any{"via", "expiry"}, outcome)
}

func deleted(ctx context.Context, logger *slog.Logger, log api.LogInfo, caller []any, outcome error) {
	old := valuesOf(topics.Config{LogConfig: log.Config}).given()
	old["first_lsn"] = text(uint64(log.First))
	if !log.ExpiresAt.IsZero() {
		old["expires_at"] = log.ExpiresAt.UTC().String()
	}
	write(ctx, logger, "log deleted", caller, outcome, "log", log.Name, "log_id", uint64(log.ID), old.group("old"))
}

// GroupDeleted logs the deletion of a consumer group with its offsets.
func GroupDeleted(ctx context.Context, logger *slog.Logger, group string, outcome error) {
	write(ctx, logger, "group deleted", Caller(ctx), outcome, "group", group)
}

// CursorDeleted logs the deletion of a cursor.
func CursorDeleted(ctx context.Context, logger *slog.Logger, log string, id fragment.LogID, cursor string, outcome error) {
	write(ctx, logger, "cursor deleted", Caller(ctx), outcome, "log", log, "log_id", uint64(id), "cursor", cursor)
}

// Erased logs that the key of a log, or of that log's topic, was destroyed. The deletion has a line of its own.
func Erased(ctx context.Context, logger *slog.Logger, log api.LogInfo, outcome error) {
	key := ""
	if len(log.Keys) > 0 {
		key = log.Keys[0].String()
	}
	write(ctx, logger, "key erased", Caller(ctx), outcome, "log", log.Name, "log_id", uint64(log.ID), "key_id", key)
}

// Trimmed logs an operator's trim, after which the log begins at first.
func Trimmed(ctx context.Context, logger *slog.Logger, log api.LogInfo, first fragment.LSN, outcome error) {
	if outcome == nil && first <= log.First {
		return
	}
	write(ctx, logger, "log trimmed", Caller(ctx), outcome, "log", log.Name, "log_id", uint64(log.ID),
		slog.Group("old", "first_lsn", text(uint64(log.First))), slog.Group("new", "first_lsn", text(uint64(first))))
}

// Configured logs the settings in which a log's new configuration differs from the old one.
func Configured(ctx context.Context, logger *slog.Logger, log api.LogInfo, after api.LogConfig, outcome error) {
	old, next := differences(topics.Config{LogConfig: log.Config}, topics.Config{LogConfig: after})
	if len(old) > 0 {
		write(ctx, logger, "log settings changed", Caller(ctx), outcome, "log", log.Name, "log_id", uint64(log.ID), old.group("old"), next.group("new"))
	}
}

// TopicConfigured is Configured for all partitions of a topic.
func TopicConfigured(ctx context.Context, logger *slog.Logger, topic string, before, after topics.Config, outcome error) {
	old, next := differences(before, after)
	if len(old) > 0 {
		write(ctx, logger, "topic settings changed", Caller(ctx), outcome, "topic", topic, old.group("old"), next.group("new"))
	}
}

// TopicDefaultsChanged logs the cluster's defaults for new topics, before and after a change.
func TopicDefaultsChanged(ctx context.Context, logger *slog.Logger, old, next topics.Defaults, outcome error) {
	write(ctx, logger, "defaults for topics changed", Caller(ctx), outcome, values(old).group("old"), values(next).group("new"))
}

// TopicGrown logs that a topic got more partitions.
func TopicGrown(ctx context.Context, logger *slog.Logger, t *topics.Topic, partitions int, outcome error) {
	write(ctx, logger, "topic settings changed", Caller(ctx), outcome, "topic", t.Name,
		slog.Group("old", "partitions", text(len(t.Partitions))), slog.Group("new", "partitions", text(partitions)))
}

// TopicDeleted is Deleted for all partitions of a topic.
func TopicDeleted(ctx context.Context, logger *slog.Logger, t *topics.Topic, outcome error) {
	old := valuesOf(t.Config).given()
	old["partitions"] = text(len(t.Partitions))
	write(ctx, logger, "topic deleted", Caller(ctx), outcome, "topic", t.Name, old.group("old"))
}

// Restored logs that an item of the trash was restored under a name.
func Restored(ctx context.Context, logger *slog.Logger, item api.TrashItem, as string, outcome error) {
	write(ctx, logger, "restored an item of the trash", Caller(ctx), outcome, "name", item.Name, "item", item.ID, "as", as)
}

// TrashWindowSet logs a new window of the trash.
func TrashWindowSet(ctx context.Context, logger *slog.Logger, old, next time.Duration, outcome error) {
	write(ctx, logger, "set the window of the trash", Caller(ctx), outcome, slog.Group("old", "window", old.String()), slog.Group("new", "window", next.String()))
}
