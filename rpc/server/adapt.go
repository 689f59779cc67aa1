package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/adminservice"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// This file is the part of the adapter for the fields of Config whose types only this package has, or a client must
// not link. See package logservice.

// Another program may implement Aged, which the adapter finds by this method.
var _ Aged = logservice.Router(nil)

// journalLogs tells from the node's metadata whether a log's settings ask for journals. Its methods do not wait.
type journalLogs interface {
	WantsJournals(log fragment.LogID) bool
	WantsJournalsByName(name string) bool
}

// adaptJournals returns the journalLogs of Config.Logs.
func adaptJournals(logs Logs) journalLogs {
	if own, ok := logs.(journalLogs); ok {
		return own
	}
	return noJournalLogs{}
}

type noJournalLogs struct{}

func (noJournalLogs) WantsJournals(fragment.LogID) bool { return false }

func (noJournalLogs) WantsJournalsByName(string) bool { return false }

// adaptKeys returns the KeyStoreAdmin of Config.Keys.
func adaptKeys(eraser keys.Eraser) KeyStoreAdmin {
	if admin, ok := eraser.(KeyStoreAdmin); ok {
		return admin
	}
	return noKeyStore{}
}

type noKeyStore struct{}

var errNoKeyStore = fmt.Errorf("%w: this server does not manage a key store", api.ErrInvalid)

func (noKeyStore) KeyStore(context.Context) (*adminv1.GetKeyStoreResponse, error) {
	return nil, errNoKeyStore
}

func (noKeyStore) AdoptKeyStore(context.Context) error { return errNoKeyStore }

func (noKeyStore) AddClusterKey(context.Context, []byte, bool) error { return errNoKeyStore }

// adaptPreviews returns the calls that the type of Config.Previews lacks.
func adaptPreviews(p previewer) adminservice.Previews {
	if own, ok := p.(adminservice.Previews); ok {
		return own
	}
	return adaptedPreviews{p}
}

type adaptedPreviews struct{ previewer }

func (p adaptedPreviews) TrimLog(ctx context.Context, r logservice.Trim) (*logv1.PreviewChangeResponse, error) {
	return p.Trim(ctx, r.Log, r.Before)
}

func (p adaptedPreviews) TrimLogByTime(ctx context.Context, r logservice.TrimByTime) (*logv1.PreviewChangeResponse, error) {
	return p.TrimByTime(ctx, r.Log, r.Before)
}

func (adaptedPreviews) CheckWritable() error { return nil }
