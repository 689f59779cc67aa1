package wal

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/internal/metadata"
)

// checkDeepPipelines returns an *api.LevelError if this node's metadata allow no deep pipelines.
func checkDeepPipelines(meta *metadata.Client) (err error) {
	meta.View(func(m *fsm.State) { err = m.Require(fsm.LevelDeepPipelines) })
	if err != nil {
		return metadata.Refusal(err)
	}
	return nil
}

// confirmPipeline refuses a batch of a deep pipeline below its feature level, because older nodes could not read its
// producer's state. The producer may have learned the level from another node, so a refusal needs current metadata.
func confirmPipeline(ctx context.Context, meta *metadata.Client, b fragment.Batch) error {
	if !b.DeepPipeline() || checkDeepPipelines(meta) == nil {
		return nil
	}
	if err := meta.Confirm(ctx); err != nil {
		return err
	}
	return checkDeepPipelines(meta)
}
