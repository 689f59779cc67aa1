package adminservice

import (
	"context"
	"io"

	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// Lacking says which calls an adapted Admin lacks. They return logservice.ErrNotImplemented.
type Lacking struct{ Moments, Pauses, Backups bool }

// Adapt returns the Admin of a server.Cluster or a node.BackupSource, which may be another program's.
func Adapt(s any) (Admin, Lacking) {
	var a adapted
	var lacks Lacking
	a.momentSaver, lacks.Moments = optional[momentSaver](s, missing{})
	a.commitPauser, lacks.Pauses = optional[commitPauser](s, missing{})
	a.backupRecorder, lacks.Backups = optional[backupRecorder](s, missing{})
	a.journalLossAccepter, _ = optional[journalLossAccepter](s, missing{})
	a.lossAccepter, _ = optional[lossAccepter](s, missing{})
	return a, lacks
}

// optional returns s as a T, or else the fallback.
func optional[T any](s any, fallback T) (_ T, lacks bool) {
	if t, ok := s.(T); ok {
		return t, false
	}
	return fallback, true
}

type (
	momentSaver interface {
		SaveMoment(ctx context.Context, w io.Writer) (*adminv1.Moment, error)
	}
	commitPauser interface {
		PauseCommits(ctx context.Context, id uint64, resume bool) ([]uint64, error)
	}
	backupRecorder interface {
		RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) error
	}
	journalLossAccepter interface {
		AcceptJournalLoss(ctx context.Context, chain uint64) ([]*adminv1.LostRange, error)
	}
	lossAccepter interface {
		AcceptLoss(ctx context.Context, r *adminv1.AcceptLossRequest) (*adminv1.AcceptLossResponse, error)
	}
)

type adapted struct {
	momentSaver
	commitPauser
	backupRecorder
	journalLossAccepter
	lossAccepter
}

type missing struct{}

func (missing) SaveMoment(context.Context, io.Writer) (*adminv1.Moment, error) {
	return nil, logservice.ErrNotImplemented
}

func (missing) PauseCommits(context.Context, uint64, bool) ([]uint64, error) {
	return nil, logservice.ErrNotImplemented
}

func (missing) RecordBackup(context.Context, *adminv1.RecordBackupRequest) error {
	return logservice.ErrNotImplemented
}

func (missing) AcceptJournalLoss(context.Context, uint64) ([]*adminv1.LostRange, error) {
	return nil, logservice.ErrNotImplemented
}

func (missing) AcceptLoss(context.Context, *adminv1.AcceptLossRequest) (*adminv1.AcceptLossResponse, error) {
	return nil, logservice.ErrNotImplemented
}
