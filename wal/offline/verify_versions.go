package offline

import (
	"slices"
	"strings"

	"github.com/wpd-io/wpd/blobstore/storecall"
)

// versionsListedMax bounds Step.EarlierVersions. One problem can stand for a long run of fragments.
const versionsListedMax = 1000

// afterEarlierVersions puts the search of the store's earlier versions before a step that cannot be undone.
func (r *Report) afterEarlierVersions(step *Step, problems []Problem) *Step {
	if !storecall.VersionsPossible(r.Bucket) {
		return step
	}
	var keys []string
	for _, p := range problems {
		isLost := p.Kind.unreadable() || p.Kind == KindGap
		if isLost && !strings.HasSuffix(p.Detail, waitsForJournals) { // such a seal may not be written yet
			keys = append(keys, p.keys()...)
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	for _, key := range keys[:min(len(keys), versionsListedMax)] {
		step.EarlierVersions = append(step.EarlierVersions, Location{r.Bucket, key})
	}
	if len(keys) > 0 {
		step.Text = "First " + storecall.VersionsAdvice + ". The rest applies only if the store has none. " + step.Text
	}
	return step
}
