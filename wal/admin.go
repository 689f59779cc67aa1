package wal

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/loginfo"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logsettings"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/visibility"
)

// Create implements logservice.Catalog.
func (s *Service) Create(ctx context.Context, name string, c api.LogConfig) (api.LogInfo, error) {
	create, err := createCommand(ctx, s, name, c)
	if err != nil {
		return api.LogInfo{}, err
	}
	r, err := s.meta.Propose(ctx, create)
	if err != nil {
		return api.LogInfo{}, metadata.Refusal(err)
	}
	info := infoOf(r.Log)
	info.Tail = info.First
	return info, nil
}

// createCommand returns the command that creates a log. It stores the log's key, if the log is to have one.
func createCommand(ctx context.Context, s *Service, name string, c api.LogConfig) (*fsmpb.Command, error) {
	config, err := s.configOf(c)
	if err != nil {
		return nil, err
	}
	if c.ContentType != "" {
		if err := streams.CheckContentType(c.ContentType); err != nil {
			return nil, err
		}
		config.Attributes = streams.Attributes{ContentType: c.ContentType}.String()
	}
	if config.Attributes, err = streams.WithTTL(config.Attributes, c.TTL); err != nil {
		return nil, err
	}
	created := fragment.Micros(time.Now().UnixMicro())
	create := fsm.NewCreateLog(name, config, created)
	create.GetCreateLog().Creator = auth.From(ctx).Creator()
	if _, err := s.keys.Assign(ctx, create, c.Encrypt, false); err != nil {
		return nil, err
	}
	return create, nil
}

// configOf checks settings, and returns them as the metadata keep them.
func (s *Service) configOf(c api.LogConfig) (fsm.LogConfig, error) {
	if err := logsettings.Check(c, s.cfg.refusesJournals()); err != nil {
		return fsm.LogConfig{}, err
	}
	return loginfo.StoredConfig(c), nil
}

func infoOf(m *fsm.Log) api.LogInfo { return loginfo.Of(m) }

// Lookup returns the log that has a name, as logservice.Catalog.Lookup does.
func (s *Service) Lookup(ctx context.Context, name string) (fragment.LogID, error) {
	if s.cfg.ReadOnly { // the name may belong to a newer log since its last look
		if err := s.meta.Confirm(ctx); err != nil {
			return 0, err
		}
	}
	for sure := s.cfg.ReadOnly; ; sure = true {
		var m, first *fsm.Log
		s.meta.View(func(st *fsm.State) {
			if m, _ = st.FindLog(name); m == nil {
				first, _ = st.Partition(name, 0)
			}
		})
		switch {
		case m != nil && !fsm.Internal(name):
			return m.ID, nil
		case sure && first != nil:
			return 0, fmt.Errorf("log %q: %w: it is a topic, whose logs are %s to %s", name, api.ErrNotFound, first.Name, fsm.PartitionName(name, first.Partitions()-1))
		case sure:
			return 0, fmt.Errorf("log %q: %w", name, api.ErrNotFound)
		}
		// Another node may have created it, and this node's metadata may lag.
		if err := s.meta.Confirm(ctx); err != nil {
			return 0, err
		}
	}
}

// Info implements logservice.Catalog.
func (s *Service) Info(ctx context.Context, id fragment.LogID, detail api.Detail) (api.LogInfo, error) {
	s.meta.CatchUp(ctx)
	return infoAsOf(ctx, s, id, time.Now(), detail)
}

// info describes a log from this node's metadata. It reads every index that holds a part of the log.
func (s *Service) info(ctx context.Context, id fragment.LogID) (api.LogInfo, error) {
	return infoAsOf(ctx, s, id, time.Now(), api.WithSizes)
}

// infoAsOf is info for a call that began earlier.
func infoAsOf(ctx context.Context, s *Service, id fragment.LogID, called time.Time, detail api.Detail) (info api.LogInfo, err error) {
	err = s.meta.RetryStale(ctx, func() error {
		l, err := s.logs.acquire(ctx, id)
		if err != nil {
			return err
		}
		defer l.release()
		info, err = s.reads.Describe(ctx, l.read, called, detail, infoOf)
		return err
	})
	if err == nil {
		s.meta.View(func(m *fsm.State) { info.AcceptedLosses = visibility.DescribeLosses(m, id) })
	}
	return info, err
}

// Configure implements logservice.Catalog.
func (s *Service) Configure(ctx context.Context, id fragment.LogID, version uint64, c api.LogConfig) (api.LogInfo, error) {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return api.LogInfo{}, err
	}
	defer l.release()
	change, err := s.planConfigure(ctx, l, version, c)
	if err != nil {
		return api.LogInfo{}, err
	}
	_, err = s.trash.propose(ctx, change.command)
	err = metadata.Refusal(err)
	if change.before.ConfigVersion == version { // otherwise it is stale, or repeats a call that was logged
		changelog.Configured(ctx, s.cfg.Logger, change.before, change.after, err)
	}
	if err != nil {
		return api.LogInfo{}, err
	}
	if m, err := s.meta.Log(id); err == nil {
		s.logs.applyMetadata(l, m) // takes effect here at once; a writer on another node follows shortly
	}
	return s.info(ctx, id)
}

// configChange is a planned change of a log's configuration.
type configChange struct {
	command *fsmpb.Command
	before  api.LogInfo
	after   api.LogConfig
}

// planConfigure checks a new configuration, as far as the metadata do not.
func (s *Service) planConfigure(ctx context.Context, l *log, version uint64, c api.LogConfig) (configChange, error) {
	c, err := s.topics.Completed(ctx, l.id, c)
	if err != nil {
		return configChange{}, err
	}
	config, err := s.configOf(c)
	if err != nil {
		return configChange{}, err
	}
	if c.Encrypt && l.keyID.IsZero() {
		return configChange{}, fmt.Errorf("%w: log %q is not encrypted, and only a new log can be: create one and copy the entries, or fork it", api.ErrInvalid, l.name)
	}
	m, err := s.logAtVersion(ctx, l.id, version)
	if err != nil {
		return configChange{}, err
	}
	attributes, replaced, err := changedAttributes(s, m.Config.Attributes, c)
	if err != nil {
		return configChange{}, err
	}
	if replaced {
		config.Attributes = attributes
	}
	command := fsm.NewConfigureLog(l.id, version, config)
	command.GetConfigureLog().ReplaceAttributes = replaced

	next := *m
	next.Config = config
	next.Config.Topic, next.Config.Key = m.Config.Topic, m.Config.Key
	next.Config.Attributes = attributes
	return configChange{command: command, before: infoOf(m), after: infoOf(&next).Config}, nil
}

// changedAttributes returns a log's stored attributes with the content type and the time to live of a configuration.
func changedAttributes(s *Service, stored string, c api.LogConfig) (_ string, changed bool, _ error) {
	stored, retyped, err := streams.Retype(stored, c.ContentType)
	if err != nil {
		return "", false, err
	}
	stored, newTTL, err := streams.ChangeTTL(stored, c.TTL, time.Now())
	if newTTL {
		s.meta.View(func(m *fsm.State) { err = m.Require(fsm.LevelChangedTTL) })
		err = metadata.Refusal(err)
	}
	return stored, retyped || newTTL, err
}

// logAtVersion returns a log's metadata as of the given configuration version or a later one, if there is such a version.
func (s *Service) logAtVersion(ctx context.Context, id fragment.LogID, version uint64) (*fsm.Log, error) {
	m, err := s.meta.Log(id)
	if err != nil || m.ConfigVersion >= version {
		return m, err
	}
	if err := s.meta.Confirm(ctx); err != nil {
		return nil, err
	}
	return s.meta.Log(id)
}

// Trim implements logservice.Retention.
func (s *Service) Trim(ctx context.Context, r logservice.Trim) error {
	_, err := s.trim(ctx, r.Log, r.Before, r.Keep, func(*log, fragment.LSN) (fragment.LSN, error) { return r.Before, nil })
	return err
}

// trim drops the entries before the LSN that point chooses, given the newest durable tail.
// named is the LSN that the caller has given, if any. For keep, see logservice.Trim. It returns the first LSN left.
func (s *Service) trim(ctx context.Context, id fragment.LogID, named fragment.LSN, keep bool, point func(l *log, tail fragment.LSN) (fragment.LSN, error)) (fragment.LSN, error) {
	if err := s.meta.Writable(); err != nil {
		return 0, err
	}
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return 0, err
	}
	defer l.release()
	if err := s.reads.Reach(ctx, l.read, named); err != nil {
		return 0, err
	}
	tail, err := l.read.Tail()
	if err != nil {
		return 0, err
	}
	before, err := point(l, tail)
	switch {
	case err != nil:
		return 0, err
	case before > tail:
		return 0, &api.BeyondTailError{LSN: before, Tail: tail}
	}
	// The metadata must never refer to entries that are not in the bucket: backups and recovery rely on that.
	if err := s.reads.AwaitUploaded(ctx, l.read, before); err != nil {
		return 0, err
	}
	before, err = s.Values().trimPoint(ctx, id, before)
	if err != nil {
		return 0, err
	}
	old, err := s.meta.Log(id)
	if err != nil {
		return 0, err
	}
	r, err := s.trash.proposeWith(ctx, fsm.NewTrim(id, before, tail), trashOptions{Routine: !keep})
	err = metadata.Refusal(err)
	if keep {
		changelog.Trimmed(ctx, s.cfg.Logger, infoOf(old), old.TrimPoint(before), err)
	}
	if err != nil {
		return 0, err
	}
	l.read.Wake()
	return r.Log.Start(), nil
}
