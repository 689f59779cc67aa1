// Package loginfo turns a log's metadata into its description, and converts its settings to and from their form in the
// metadata, by the table of package logsettings. A node and package offline both use it, so that a listing of a bucket
// has every field that a node takes from the metadata.
package loginfo

import (
	"slices"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/catalog"
	"github.com/wpd-io/wpd/wal/snapshots"
	"github.com/wpd-io/wpd/wal/streams"
)

// Of describes a log. It leaves out what needs the log's chains: its writer, tail, extents and sizes.
func Of(m *fsm.Log) api.LogInfo {
	info := api.LogInfo{
		Name: m.Name, ID: m.ID, Config: SettingsOf(m.Config), ConfigVersion: m.ConfigVersion,
		Generation: m.Generation, Exclusive: m.Generation != 0 && !m.Released, Created: time.UnixMicro(int64(m.Created)), First: m.Start(),
		Term: m.Term(), Keys: m.Keys(), Snapshots: snapshots.Describe(m),
	}
	if m.Import != nil {
		info.Importing, info.ImportSource = m.Import.Active(), m.Import.Source
	}
	if m.Mirror != nil {
		info.MirrorStopped, info.MirrorOverrides = m.Mirror.StopReason, slices.Clone(m.Mirror.Overrides)
	}
	base.Describe(m.Base, &info)
	streams.Describe(m.Config.Attributes, &info)
	if m.Partitions() > 1 {
		info.Partitions = m.Partitions()
	}
	info.CleanupPolicy = catalog.CleanupPolicy(m)
	if f := m.Fork; f != nil {
		info.Fork = api.ForkInfo{Source: f.Ancestors[0].Name, SourceID: f.Ancestors[0].Log, At: f.At}
	}
	info.Holds = append(info.Holds, m.Holds...)
	if m.Expired != 0 {
		info.Expired = time.UnixMicro(int64(m.Expired))
	}
	return info
}
